package migrate

import (
	"cmp"
	"context"
	"errors"
	"iter"
	"path"
	"strings"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm/volume"
	"github.com/hawserfs/hawser/cmd/hawser/internal/jobs/migrate/source"
	"github.com/hawserfs/hawser/internal/treewalk"
)

// maxPresent bounds the names that a directory remembers. prune looks up the others.
const maxPresent = 1 << 14

func (d *directory) notePresent(name source.Name) {
	if d.listed++; d.Delete && d.listed <= maxPresent {
		if d.present == nil {
			d.present = map[source.Name]struct{}{}
		}
		d.present[name] = struct{}{}
	}
}

// prune removes abandoned partial copies and, if the pass deletes, the entries that the source lacks.
// The directory must have been listed completely.
func (d *directory) prune(ctx context.Context) error {
	v := d.Volume.View()
	if d.Delete && d.parent == nil && d.listed == 0 && !isEmpty(v, d.ino) {
		return &Finding{Failed, "the source is empty, so nothing was deleted: check that it is mounted"}
	}
	var failure error
	err := d.remove(ctx, d.ino, d.name, d.depth, func(yield func(volume.Dirent) bool) {
		for e := range treewalk.Entries(v.ReadDir, d.ino) {
			doomed := isPartial(v, e)
			if !doomed && d.Delete {
				doomed, failure = d.isAbsent(ctx, source.Name(e.Name))
			}
			if failure != nil || doomed && !yield(e) {
				return
			}
		}
	})
	return cmp.Or(failure, err)
}

func isPartial(v volume.View, e volume.Dirent) bool {
	return strings.HasPrefix(e.Name, partialPrefix) && v.Migrated(e.Ino).Source.State == volume.PartialCopy
}

// isAbsent asks the source about a name that its listing lacks. A listing proves nothing, because it
// can skip entries while the directory changes.
func (d *directory) isAbsent(ctx context.Context, name source.Name) (bool, error) {
	if _, listed := d.present[name]; listed {
		return false, nil
	}
	_, err := d.file.Lookup(ctx, name)
	if errors.Is(err, source.ErrAbsent) {
		return true, nil
	}
	return false, inSource(ctx, err)
}

// remove deletes some entries of the directory ino, and what is below them. name and depth are
// those of that directory. It keeps excluded entries and the files of clients, with their directories.
func (d *directory) remove(ctx context.Context, ino cluster.Ino, name string, depth int, entries iter.Seq[volume.Dirent]) error {
	var batch []change
	for e := range entries {
		if d.excludes(name, e.Name, e.Type) && !isPartial(d.Volume.View(), e) || d.boundary(e) != nil {
			continue
		}
		n, err := d.clear(ctx, e, path.Join(name, e.Name), depth+1)
		if err != nil || n.Ino == 0 {
			if err := d.settle(ctx, path.Join(name, e.Name), err); err != nil {
				return err
			}
			continue
		}
		c := change{steps: []volume.MigrationStep{{Action: volume.MigrateRemove, Name: e.Name, Old: e.Ino}}, outcome: &Outcome{}}
		if n.Source.State != volume.PartialCopy {
			c.outcome.Work.Removed = 1
		}
		if batch = append(batch, c); len(batch) == batchFiles {
			if err := d.commitRemovals(ctx, ino, name, batch); err != nil {
				return err
			}
			batch = nil
		}
	}
	return d.commitRemovals(ctx, ino, name, batch)
}

// clear empties an entry if it is a directory. It returns the inode if it can now be removed.
func (d *directory) clear(ctx context.Context, e volume.Dirent, name string, depth int) (none volume.MigratedInode, _ error) {
	v := d.Volume.View()
	switch n := v.Migrated(e.Ino); {
	case n.Ino != 0 && !isOwn(&n) && n.Source.State != volume.PartialCopy && !d.Overwrite:
		return none, errClientsFile
	case n.Type != cluster.TypeDirectory:
		return n, nil
	case depth > maxDepth:
		return none, errTooDeep
	default:
		if err := d.remove(ctx, e.Ino, name, depth, treewalk.Entries(v.ReadDir, e.Ino)); err != nil || !isEmpty(v, e.Ino) {
			return none, err
		}
		return n, nil
	}
}

func (d *directory) commitRemovals(ctx context.Context, ino cluster.Ino, name string, batch []change) error {
	err := d.commitChanges(ctx, ino, batch)
	for i := 0; err == nil && i < len(batch); i++ {
		c := &batch[i]
		if d.count(Totals{}, c.outcome.Work); c.outcome.Problem != nil {
			err = d.record(ctx, path.Join(name, c.steps[0].Name), Totals{}, c.outcome.Problem)
		}
	}
	return err
}
