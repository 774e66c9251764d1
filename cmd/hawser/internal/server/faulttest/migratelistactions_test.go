package faulttest

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"time"

	"github.com/hawserfs/hawser/cmd/hawser/internal/api"
	"github.com/hawserfs/hawser/cmd/hawser/internal/jobs/migrate"
	"github.com/hawserfs/hawser/cmd/hawser/internal/jobs/migrate/source"
	"github.com/hawserfs/hawser/nfsd/client"
)

// migratedGroup is the group that migrations give to the files of the test's own.
const migratedGroup = "74242"

func (w *world) groupMap() (m migrate.IDMap) {
	w.must(m.Add(fmt.Sprint(os.Getegid(), ":", migratedGroup)))
	return m
}

// migrateList changes a source, and brings its entry up to date with a list of the names that either
// of them has had. The pass must keep the map of groups, although the request has none.
func migrateList(w *world) bool {
	name, e := w.someMigratedEntry()
	if e == nil {
		return false
	}
	last, _ := w.admin().Migration(w.ctx(), inMain(name))
	if last.State != api.MigrationDone {
		return false
	}
	gone, added := shuffled(w.rng, sortedKeys(e.origin.files))[0], w.newName("f")
	w.putOrigin(e.origin, added, w.someData())
	var paths []source.Name
	for _, base := range append(sortedKeys(e.files), sortedKeys(e.origin.files)...) {
		paths = append(paths, source.Name(base))
	}
	w.must(os.Remove(filepath.Join(e.origin.dir, gone)))
	delete(e.origin.files, gone)
	e.files, e.state = tree{name: {files: e.origin.files}}.clone()[name].files, importing

	req := api.MigrationRequest{
		Location: last.Location, FilePath: last.FilePath, Trash: new(time.Duration),
		Delete: true, Overwrite: true, Exclude: last.Exclude, FilesFrom: true,
	}
	begin := func(ctx context.Context, paths []source.Name) (api.Migration, error) {
		m, err := w.admin().BeginMigration(ctx, req)
		if err != nil {
			return m, err
		}
		return w.admin().AddToMigrationList(ctx, api.MigrationListPart{FilePath: req.FilePath, Pass: m.Pass, Paths: paths, Last: true})
	}
	w.note("migrate %s with the list %q", name, paths)
	administer(w, begin, paths)
	w.expect(entryJob, func() string {
		m, err := w.admin().Migration(w.ctx(), inMain(name))
		if m.State == api.MigrationIncomplete { // the next pass must remember what has failed
			administer(w, begin, nil)
		}
		if m.State != api.MigrationDone {
			return fmt.Sprintf("the migration of a list to %s is unfinished: %+v (error: %v)", name, m, err)
		}
		var a client.Attrs
		fh, err := w.nfs().Walk(w.ctx(), inMain(name)+"/"+added)
		if err == nil {
			a, err = w.nfs().Getattr(w.ctx(), fh)
		}
		if a.OwnerGroup != migratedGroup {
			return fmt.Sprintf("%s/%s has the group %q (error: %v)", name, added, a.OwnerGroup, err)
		}
		e.state = steady
		return ""
	})
	return true
}
