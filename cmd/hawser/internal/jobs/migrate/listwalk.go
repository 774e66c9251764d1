package migrate

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strconv"
	"strings"
	"sync"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm/volume"
	"github.com/hawserfs/hawser/cmd/hawser/internal/jobs/migrate/source"
)

// nlinkNotes have the number of names in the source, and a path, of each file with several names that
// a pass with a list has copied. The key is the copy's entry. They stay until a pass over the whole source.
const nlinkNotes volume.NoteKind = 'H'

// listPage is how many names of a list one directory looks up at a time.
const listPage = 16

var errListedInVain = &Finding{Skipped, "it is in the list, but neither the source nor the copy has it"}

// A listWalk is the state of a directory in a pass with a list. The zero value visits everything.
type listWalk struct {
	scope  scope
	last   source.Name          // the name that has been looked up last
	absent map[source.Name]bool // names that have a copy, and that a lookup has not found
	nlinks []volume.JobNote     // that are not committed yet
}

// rootScope returns the scope of the source's root.
func (p *pass) rootScope() scope {
	if !p.FilesFrom {
		return wholeTree
	}
	return min(p.listedScope("."), listedNames)
}

// scopeBelow returns the scope of a subdirectory, whose name the inode old has in the destination.
// One without a copy is visited whole. That is stored first, because the next attempt will find a copy.
func (d *directory) scopeBelow(ctx context.Context, e *source.Entry, old cluster.Ino) (scope, error) {
	if d.scope == wholeTree {
		return wholeTree, nil
	}
	name, n := d.pathOf(e.Name), d.Volume.View().Migrated(old)
	if n.Type == cluster.TypeDirectory && n.Source.ID == e.ID && d.hasCopied(&n) {
		return d.listedScope(name), nil
	}
	_, err := d.commit(ctx, volume.Migrate{Notes: []volume.JobNote{listNote(name, wholeTree)}})
	return wholeTree, err
}

// covers reports whether the walk would have met an entry of the directory's copy if the source had it.
func (d *directory) covers(e volume.Dirent) bool {
	return d.scope != listedNames || e.Name == asideName(e.Ino) || d.listedScope(d.pathOf(source.Name(e.Name))) != notListed
}

// nextPage is File.List for the entries in the directory's scope.
func (d *directory) nextPage(ctx context.Context) ([]source.Entry, error) {
	if d.scope != listedNames {
		return d.file.List(ctx)
	}
	names := d.listedAfter(d.name, d.last)
	if len(names) == 0 {
		return d.listBeforeDeleting(ctx)
	}
	d.last = names[len(names)-1]
	found, errs := make([]source.Entry, len(names)), make([]error, len(names))
	var lookups sync.WaitGroup
	for i, name := range names {
		lookups.Go(func() { found[i], errs[i] = d.file.Lookup(ctx, name) })
	}
	lookups.Wait()
	var page []source.Entry
	for i, name := range names {
		switch err := errs[i]; {
		case err == nil:
			page = append(page, found[i])
		case !errors.Is(err, source.ErrAbsent):
			page = append(page, source.Entry{Name: name, Err: err})
		case lookup(d.Volume.View(), d.ino, string(name)).Ino == 0:
			if d.isPadded(name) {
				continue
			}
			if err := d.record(ctx, d.pathOf(name), Totals{}, errListedInVain); err != nil {
				d.abort(err)
				return nil, err
			}
		case d.absent == nil:
			d.absent = map[source.Name]bool{name: true}
		default:
			d.absent[name] = true
		}
	}
	return page, nil
}

// listedAfter returns the next names that the list has in a directory: those after last, or the first if that is empty.
func (p *pass) listedAfter(dir string, last source.Name) (names []source.Name) {
	prefix := listPrefix(dir)
	from := prefix
	if last != "" {
		from += string(last) + "/\xff"
	}
	for _, note := range p.Volume.View().JobNotes(p.Job.ID, listNotes, from, listPage) {
		rest, inside := strings.CutPrefix(note.Key, prefix)
		if !inside {
			break
		}
		name, _, _ := strings.Cut(rest, "/")
		names = append(names, source.Name(name))
	}
	return slices.Compact(names) // a name can have several scopes
}

// listBeforeDeleting lists as much of the directory as deletions need. A lookup also fails for a file
// that is only damaged, so an absent name must be missing from the whole listing too. The root must be
// known not to be empty. It returns the next entries that have absent names, or io.EOF.
func (d *directory) listBeforeDeleting(ctx context.Context) ([]source.Entry, error) {
	for d.Delete && (len(d.absent) > 0 || d.parent == nil && !d.present.hasContent) {
		page, err := d.file.List(ctx)
		if err != nil {
			return nil, err
		}
		for i := range page {
			d.notePresent(&page[i])
		}
		page = slices.DeleteFunc(page, func(e source.Entry) bool { return !d.absent[e.Name] })
		if len(page) > 0 {
			return page, nil
		}
	}
	return nil, io.EOF
}

// noteNlink remembers a file whose other names must become links to its new copy. A list need not have them all.
func (d *directory) noteNlink(f *Part, a action) {
	if !d.FilesFrom {
		return
	}
	key := fmt.Sprintf("%d/%s", d.ino, f.Name)
	if _, known := d.Volume.View().JobNote(d.Job.ID, nlinkNotes, key); known || f.shared() && a == create {
		value := fmt.Sprintf("%d %s", f.Nlink, d.pathOf(f.Name))
		d.nlinks = append(d.nlinks, volume.JobNote{Kind: nlinkNotes, Key: key, Value: value[:min(len(value), volume.MaxJobNote)]})
	}
}

// commitNlinks must precede the copies of the files that noteNlink has remembered.
func (d *directory) commitNlinks(ctx context.Context) error {
	notes := d.nlinks
	d.nlinks = nil
	for batch := range slices.Chunk(notes, batchFiles) {
		if _, err := d.commit(ctx, volume.Migrate{Notes: batch}); err != nil {
			return err
		}
	}
	return nil
}

// reportMissingLinks reports the copies in nlinkNotes that have fewer names than their originals.
// The other names may still have the old contents.
func (d *directory) reportMissingLinks(ctx context.Context) error {
	v := d.Volume.View()
	for from := ""; d.FilesFrom; {
		page := v.JobNotes(d.Job.ID, nlinkNotes, from, reportPage)
		if len(page) == 0 {
			break
		}
		for _, note := range page {
			from = note.Key + "\x00"
			dirText, entry, _ := strings.Cut(note.Key, "/")
			nlinkText, name, _ := strings.Cut(note.Value, " ")
			dir, _ := strconv.ParseUint(dirText, 10, 64) // noteNlink has written both
			nlink, _ := strconv.ParseUint(nlinkText, 10, 32)
			parent, _ := v.Inode(cluster.Ino(dir))
			n := lookup(v, parent.Ino, entry)
			if n.Ino == 0 || n.Type == cluster.TypeDirectory || uint64(n.Nlink) >= nlink || v.Removed(&parent) {
				continue
			}
			const remedy = "list the others, or run a pass without --files-from"
			reason := fmt.Sprintf("only %d of its %d hard links are up to date: %s", n.Nlink, nlink, remedy)
			if err := d.record(ctx, name, Totals{}, &Finding{Failed, reason}); err != nil {
				return err
			}
		}
	}
	return d.commitFindings(ctx)
}
