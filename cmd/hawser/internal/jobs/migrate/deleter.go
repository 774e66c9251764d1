package migrate

import (
	"context"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm/volume"
	"github.com/hawserfs/hawser/cmd/hawser/internal/jobs/safety"
)

// The reasons in the record of deletions.
const (
	reasonAbsent    = "the source no longer has it"
	reasonOverwrite = "the source does not have it, and the pass has --overwrite"
)

var errNotDeleted = &Finding{Conflict, "it was not deleted, because a client has changed it or has it open for writing, or it is sealed"}

func (p *pass) newNetPass() *safety.Pass {
	dir := p.Volume.View().DirPaths([]cluster.Ino{p.Root})[p.Root]
	return &safety.Pass{
		Net: p.migrator.Net, Settings: p.Settings, Cause: volume.CauseMigration, Fence: p.fence,
		Title: dir, Root: p.Root, Path: dir, Batch: p.Pass,
	}
}

// A deleter deletes entries at and below a directory in batches, and counts or reports each there.
type deleter struct {
	*directory
	victims []victim
}

// addTree deletes what it may of an entry of the directory, and reports whether that is all.
func (d *deleter) addTree(ctx context.Context, e volume.Dirent) (whole bool, _ error) {
	return d.judge(ctx, d.victimOf(e), func(x victim, stays *Finding) error {
		if stays != nil {
			return d.record(ctx, x.path, Totals{}, stays)
		}
		return d.add(ctx, x)
	})
}

// usesNet reports whether an entry is deleted through the safety net. A partial copy is not worth a record.
func (d *deleter) usesNet(x *victim) bool { return !x.partial && d.net != nil }

func (d *deleter) add(ctx context.Context, x victim) error {
	if len(d.victims) > 0 {
		first := &d.victims[0]
		fits := d.usesNet(first) == d.usesNet(&x) && (d.usesNet(&x) || first.dir == x.dir) && len(d.victims) < batchFiles
		if !fits {
			if err := d.flush(ctx); err != nil {
				return err
			}
		}
	}
	d.victims = append(d.victims, x)
	return nil
}

func (d *deleter) flush(ctx context.Context) (err error) {
	victims := d.victims
	d.victims = nil
	outcomes := make([]Outcome, len(victims))
	switch {
	case len(victims) == 0:
	case d.dryRun != nil:
		d.dryRun.reportDeletions(victims)
	case d.usesNet(&victims[0]):
		err = d.deleteThroughNet(ctx, victims, outcomes)
	default:
		err = d.deleteDirectly(ctx, victims, outcomes)
	}
	for i := 0; err == nil && i < len(victims); i++ {
		if problem := outcomes[i].Problem; problem != nil {
			err = d.record(ctx, victims[i].path, Totals{}, problem)
		} else if !victims[i].partial {
			d.count(Totals{}, Work{Removed: 1})
		}
	}
	return err
}

func (d *deleter) deleteThroughNet(ctx context.Context, victims []victim, outcomes []Outcome) error {
	req := safety.Request{Reason: reasonAbsent, Overwrite: d.Overwrite}
	if d.Overwrite {
		req.Reason = reasonOverwrite
	}
	for _, x := range victims {
		req.Entries = append(req.Entries, volume.DoomedEntry{Path: x.path, Ino: x.Ino, Dir: x.dir})
	}
	gone, err := d.net.Delete(ctx, req)
	for i := range gone {
		if !gone[i] {
			outcomes[i].Problem = errNotDeleted
		}
	}
	return err
}

// deleteDirectly deletes entries of one directory without the safety net.
func (d *deleter) deleteDirectly(ctx context.Context, victims []victim, outcomes []Outcome) error {
	changes := make([]change, len(victims))
	for i, x := range victims {
		changes[i] = change{steps: []volume.MigrationStep{{Action: volume.MigrateRemove, Name: x.Name, Old: x.Ino}}, outcome: &outcomes[i]}
	}
	return d.commitChanges(ctx, victims[0].dir, "", changes)
}
