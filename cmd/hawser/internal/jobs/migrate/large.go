package migrate

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"sync"

	"github.com/dchest/siphash"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm/volume"
	"github.com/hawserfs/hawser/cmd/hawser/internal/jobs/migrate/source"
)

// partialPrefix begins the temporary name of a large file. That is in the file's own directory, so
// that the copy has its final class and quota.
const partialPrefix = ".hawser-migrate-"

// segmentSize returns the bytes of a large file that one task handles. Under a rate limit, smaller
// tasks make shorter bursts.
func (o *Options) segmentSize() uint64 {
	if o.Rate > 0 {
		return cluster.MaxBlob
	}
	return 4 * cluster.MaxBlob
}

// copyLarge writes a file under a temporary name, and then puts it in the place of old.
func (d *directory) copyLarge(ctx context.Context, f *Part, old cluster.Ino, o *Outcome) error {
	return withFile(ctx, d.file, &f.Entry, func(file source.File) error {
		mark := d.markOf(&f.Entry)
		details, err := file.Details(ctx)
		if err != nil {
			return inSource(ctx, err)
		}
		temporary := fmt.Sprintf("%s%016x", partialPrefix, siphash.Hash(0, 0, []byte(f.Name)))
		if f.Copy, err = d.partialCopy(ctx, temporary, details.Attr, mark); err != nil {
			return err
		}
		if _, err := d.eachSegment(ctx, opWrite, f, func(off uint64) (uint64, error) { return nextData(ctx, file, &f.Entry, off) }); err != nil {
			return err
		}
		// The permissions may have been narrowed before some of the data was written.
		if details, err = file.Details(ctx); err != nil {
			return inSource(ctx, err)
		}
		// A file that is always being written is better copied inexactly than not at all.
		changed := d.checkUnchanged(ctx, f)
		if errors.Is(changed, errChanged) {
			mark.State = volume.RecentCopy
		} else if changed != nil {
			return changed
		}
		complete := d.stepWith(volume.MigrateUpdate, &details, mark)
		complete.Ino, complete.Shared = f.Copy, f.shared()
		_, err = d.commitReplacing(ctx, d.name, volume.Migrate{Dir: d.ino, Overwrite: d.Overwrite, Steps: []volume.MigrationStep{
			complete,
			{Action: volume.MigrateLink, Name: string(f.Name), Old: old, Ino: f.Copy},
			{Action: volume.MigrateRemove, Name: temporary, Old: f.Copy},
		}})
		o.Work.Copied, o.Lost = 1, details.Lost
		return cmp.Or(err, changed)
	})
}

// partialCopy returns the inode that receives a file's data. That is the one which an earlier
// attempt has left, if it is of the same version. It has the file's owner, and no permissions.
func (d *directory) partialCopy(ctx context.Context, name string, a cluster.Attr, mark volume.SourceMark) (cluster.Ino, error) {
	mark.State = volume.PartialCopy
	old := lookup(d.Volume.View(), d.ino, name)
	if old.Intact && old.Source == mark && mark.Stamp != d.tagged(0) {
		return old.Ino, nil
	}
	a.Mode, a.ACL = 0, ""
	s := d.stepWith(volume.MigrateCreate, &source.Details{Attr: a}, mark)
	s.Name, s.Old = name, old.Ino
	return d.commit(ctx, volume.Migrate{Dir: d.ino, Overwrite: d.Overwrite, Steps: []volume.MigrationStep{s}})
}

// compareLarge compares the segments in which either the file or its copy has data.
func (d *directory) compareLarge(ctx context.Context, f *Part, o *Outcome) error {
	return withFile(ctx, d.file, &f.Entry, func(file source.File) (err error) {
		o.Differs, err = d.eachSegment(ctx, opCompare, f, func(off uint64) (uint64, error) {
			next, err := nextData(ctx, file, &f.Entry, off)
			return min(next, d.nextStored(f.Copy, off)), err
		})
		return err
	})
}

// eachSegment runs a task for each segment of a file in which next finds data, several at a time.
// It starts no more after one has had a problem or found a difference.
func (d *directory) eachSegment(ctx context.Context, op Operation, f *Part, next func(off uint64) (uint64, error)) (differs bool, err error) {
	var running sync.WaitGroup
	stopped := make(chan Outcome, 1)
	size := d.segmentSize()
	for off := uint64(0); err == nil && off < f.Size && len(stopped) == 0; off += size {
		if off, err = next(off); err != nil || off >= f.Size {
			break
		}
		off -= off % size
		segment := *f
		if segment.Off, segment.Len = off, min(size, f.Size-off); op == opWrite && d.isWritten(f, off, segment.Len) {
			continue
		}
		err = d.spawn(ctx, &running, d.segments, func() error {
			outcomes, err := d.dispatch(ctx, op, []Part{segment}, segment.Len)
			if err != nil {
				return err
			}
			o := outcomes[0]
			if d.count(Totals{}, o.Work); o.Problem != nil || o.Differs {
				select {
				case stopped <- o:
				default:
				}
			}
			return nil
		})
	}
	// A segment that has failed has aborted the attempt, and the file must not get its name.
	if running.Wait(); ctx.Err() != nil {
		return false, ctx.Err()
	}
	select {
	case o := <-stopped:
		if o.Problem != nil {
			return false, o.Problem
		}
		return true, err
	default:
		return false, err
	}
}
