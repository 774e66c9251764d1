package migrate

import (
	"context"
	"crypto/sha256"
	"errors"
	"path"
	"slices"
	"strings"
	"time"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm/volume"
	"github.com/hawserfs/hawser/cmd/hawser/internal/jobs/durable"
	"github.com/hawserfs/hawser/cmd/hawser/internal/jobs/migrate/source"
)

// A pass with Options.FilesFrom visits only the paths in a list of changes. The list is stored as a
// tree of notes, so that it can have any length and outlasts a crash. It stays until a pass ends, and
// the problems of that pass join the next list. A pass that ends as done has therefore left nothing
// behind that an earlier one had to do.

// listNotes have no values. A key is the listPrefix of a directory, a name, a slash and a scope.
const listNotes volume.NoteKind = 'F'

// Receiving is the phase in which a pass waits for its list, before Starting.
const Receiving Phase = "receiving"

// listTimeout is how long a pass waits for the next part of its list.
const listTimeout = 5 * time.Minute

var errListIncomplete = errors.New("the list of --files-from did not arrive completely: repeat the command")

// A scope is how much of a directory a pass visits. The values are stored, and sort the widest first.
type scope uint8

const (
	wholeTree   scope = iota
	ownEntries        // all entries, but only the subdirectories that are in the list or have no copy
	listedNames       // it only leads to paths in the list
	notListed
)

// listPrefix returns the start of the keys for the entries of a directory. The root is the entry "." of "".
func listPrefix(dir string) string {
	digest := sha256.Sum256([]byte(dir))
	return string(digest[:16])
}

func listKey(name string) string {
	if name == "." {
		return listPrefix("") + "./"
	}
	return listPrefix(path.Dir(name)) + path.Base(name) + "/"
}

func listNote(name string, s scope) volume.JobNote {
	return volume.JobNote{Kind: listNotes, Key: listKey(name) + string(rune(s))}
}

// listedScope returns the widest scope that the list has for a path.
func (w *worker) listedScope(name string) scope {
	key := listKey(name)
	notes := w.Volume.View().JobNotes(w.Job.ID, listNotes, key, 1)
	if len(notes) == 0 || !strings.HasPrefix(notes[0].Key, key) {
		return notListed
	}
	return scope(notes[0].Key[len(key)])
}

// isListPath reports whether a name is a clean path below the root, or ".".
func isListPath(name string) bool {
	parts := strings.Split(name, "/")
	invalid := func(part string) bool {
		return part == "" || part == "." || part == ".." || len(part) > cluster.MaxName || strings.Contains(part, "\x00")
	}
	return name == "." || len(parts) <= maxDepth+1 && !slices.ContainsFunc(parts, invalid)
}

// CheckList returns an error if the next pass has a list of changes, and that cannot bring the last one up to date.
func (x *Migration) CheckList(next *Spec) error {
	const remedy = "run a pass without --files-from first"
	switch {
	case !next.FilesFrom:
	case x.Job.Version == 0, !x.FilesFrom && x.Phase != Done:
		return cluster.EINVAL.Errorf("the last pass over the whole source has not reached its end: %s", remedy)
	case x.Outstanding() > MaxFindings:
		return cluster.EINVAL.Errorf("the last pass had more problems than its report holds: %s", remedy)
	case x.idDigest() != next.idDigest():
		return cluster.EINVAL.Errorf("other maps of ids concern every file: %s", remedy)
	case x.RsyncPatterns && slices.ContainsFunc(x.Exclude, func(pattern string) bool { return !slices.Contains(next.Exclude, pattern) }):
		return cluster.EINVAL.Errorf("a list of changes lacks what a dropped pattern has excluded: %s", remedy)
	}
	return nil
}

// awaitList makes a job wait for a part of its list. It runs, and fails, only if that does not come.
func awaitList(j *volume.Job, now cluster.Time) {
	j.Cursor, j.Due = encode(Cursor{Phase: Receiving}), now+cluster.Time(listTimeout)
}

// AddToList stores a part of the list of a pass that waits for it. The pass starts after the last part.
func AddToList(ctx context.Context, v Volume, root cluster.Ino, pass uint64, paths []source.Name, last bool) error {
	check := func(j volume.Job) error {
		x, err := Decode(j)
		if err == nil && (!x.Active() || x.Pass != pass || x.Phase != Receiving) {
			return cluster.ECONFLICT.Errorf("pass %d does not wait for a list: see `hawser migrate status`", pass)
		}
		return err
	}
	j, _ := v.View().Job(jobKey(root))
	if err := check(j); err != nil {
		return err
	}
	if err := storeList(ctx, v, j, paths, ownEntries); err != nil {
		return err
	}
	_, err := durable.Update(ctx, v, j.JobKey, func(j *volume.Job) error {
		if err := check(*j); err != nil {
			return err
		}
		awaitList(j, v.Now())
		if last {
			j.Cursor, j.Due = encode(Cursor{Phase: Starting}), 0
		}
		return nil
	})
	return err
}

// storeList adds paths, and the directories that lead to them, to a job's list.
func storeList(ctx context.Context, v Volume, j volume.Job, paths []source.Name, s scope) error {
	var notes []volume.JobNote
	leading := map[string]bool{".": true}
	for _, name := range paths {
		if !isListPath(string(name)) {
			return cluster.EINVAL.Errorf("%.300q is not a clean path below the source", name)
		}
		notes = append(notes, listNote(string(name), s))
		for dir := path.Dir(string(name)); !leading[dir]; dir = path.Dir(dir) {
			leading[dir] = true
			notes = append(notes, listNote(dir, listedNames))
		}
	}
	for batch := range slices.Chunk(notes, volume.MaxMigrationSteps) {
		if err := v.Commit(ctx, volume.Migrate{Fence: j.SpecFence(), Notes: batch}); err != nil {
			return err
		}
	}
	return nil
}

// start deletes the notes of the last pass. A pass with a list first checks the list, and adds the problems of the last pass to it.
func (p *pass) start(ctx context.Context) error {
	if p.FilesFrom {
		if err := p.checkListNames(ctx); err != nil {
			return err
		}
	}
	for from := ""; p.FilesFrom; {
		page := p.Volume.View().JobNotes(p.Job.ID, problemNotes, from, reportPage)
		if len(page) == 0 {
			break
		}
		paths := make([]source.Name, len(page))
		for i, note := range page {
			paths[i], from = source.Name(enclosingListPath(note.Key)), note.Key+"\x00"
		}
		if err := storeList(ctx, p.Volume, p.Job, paths, wholeTree); err != nil {
			return err
		}
	}
	return forgetNotes(ctx, p.Volume, p.Job, allNotes...)
}

// enclosingListPath returns a path of the report, or a directory above one that is invalid or may have been shortened.
func enclosingListPath(name string) string {
	for len(name) > shortenedPath || !isListPath(name) {
		slash := strings.LastIndexByte(name, '/')
		if slash < 0 {
			return "."
		}
		name = name[:slash]
	}
	return name
}

// spentNotes returns the kinds of notes that nothing needs after the pass has walked the source.
func (p *pass) spentNotes() []volume.NoteKind {
	kinds := []volume.NoteKind{volume.LinkNotes, subtreeNotes, listNotes}
	if !p.FilesFrom {
		kinds = append(kinds, nlinkNotes)
	}
	return kinds
}
