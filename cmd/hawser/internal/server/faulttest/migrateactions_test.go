package faulttest

import (
	"fmt"
	"os"
	"path/filepath"
	"time"

	"github.com/hawserfs/hawser/cmd/hawser/internal/api"
)

// migrationSources is the directory that all nodes may read, below the cluster's.
const migrationSources = "sources"

// Each source has a file that its migration excludes. The pattern matches none of the model's names.
const (
	excludedName    = "x1.tmp"
	excludedPattern = "**/[!f][[:digit:]].tmp"
)

// An origin is the local directory that an entry was migrated from.
type origin struct {
	dir   string
	files map[string]*file
}

func (w *world) putOrigin(o *origin, name string, data []byte) {
	_ = os.Remove(filepath.Join(o.dir, name)) // it may be new
	w.must(os.WriteFile(filepath.Join(o.dir, name), data, 0o644))
	// The real time is in the cluster's future, and a rule keeps hard links with such a time.
	w.must(os.Chtimes(filepath.Join(o.dir, name), time.Now(), time.Now()))
	o.files[name] = &file{data: data}
}

// migrateEntry migrates small files, one of them with two names, and a large one.
func migrateEntry(w *world) bool {
	o := &origin{dir: filepath.Join(w.dir, migrationSources, w.newName("s")), files: map[string]*file{}}
	w.must(os.MkdirAll(o.dir, 0o755))
	first, link := w.newName("f"), w.newName("f")
	w.putOrigin(o, first, w.someData())
	w.putOrigin(o, w.newName("f"), w.someData())
	w.putOrigin(o, w.newName("f"), resized(w.someData(), 1<<20+1))
	w.must(os.Link(filepath.Join(o.dir, first), filepath.Join(o.dir, link)))
	o.files[link] = o.files[first]
	w.must(os.WriteFile(filepath.Join(o.dir, excludedName), nil, 0o644))
	name := w.newEntryName(w.someArea())
	w.live[name] = &entry{origin: o}
	w.beginMigration(name)
	return true
}

// someMigratedEntry returns an entry that a further pass can make equal to its source.
func (w *world) someMigratedEntry() (string, *entry) {
	return w.someEntry(func(e *entry) bool {
		return e.origin != nil && e.files[marker] == nil && !e.sealed && !w.live.sharesFiles(e)
	})
}

// migrateAgain changes a source, and makes its entry equal to it, whatever clients have done there.
func migrateAgain(w *world) bool {
	name, e := w.someMigratedEntry()
	if e == nil {
		return false
	}
	names := shuffled(w.rng, sortedKeys(e.origin.files))
	w.putOrigin(e.origin, names[0], w.someData())
	w.putOrigin(e.origin, w.newName("f"), w.someData())
	w.must(os.Remove(filepath.Join(e.origin.dir, names[1])))
	delete(e.origin.files, names[1])
	w.beginMigration(name)
	return true
}

func (w *world) beginMigration(name string) {
	e := w.live[name]
	e.files, e.state = tree{name: {files: e.origin.files}}.clone()[name].files, importing
	req := api.MigrationRequest{
		Source: e.origin.dir, FilePath: api.NewFilePath(inMain(name)),
		Delete: true, Overwrite: true, Exclude: []string{excludedPattern}, Verify: w.rng.IntN(2) == 0, Force: true,
	}
	req.Trash = new(time.Duration) // a name in the trash would still count as a hard link
	req.Groups = w.groupMap()
	w.note("migrate %s with verify=%v", name, req.Verify)
	administer(w, w.admin().BeginMigration, req)
	w.expect(entryJob, func() string {
		m, err := w.admin().Migration(w.ctx(), inMain(name))
		if m.State == api.MigrationIncomplete { // a quota was exceeded, or a file is still open
			administer(w, w.admin().BeginMigration, req)
		}
		if m.State != api.MigrationDone {
			return fmt.Sprintf("the migration to %s is unfinished: %+v (error: %v)", name, m, err)
		}
		e.state = steady
		return ""
	})
}
