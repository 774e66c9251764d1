package backup

import (
	"context"
	"errors"
	"fmt"

	"github.com/hawserfs/hawser/cmd/hawser/internal/jobs/durable"
	"github.com/hawserfs/hawser/internal/event"
)

// added returns the records and data of m that previous, which may be nil, does not have.
func (b bucket) added(ctx context.Context, previous, m *manifest, after position) ([]layer, records) {
	var have uint64
	if previous != nil {
		have = shared(previous.point(), m)
	}
	layers := m.layersAfter(have)
	return layers, filter(b.records(ctx, m.Chain, layers, after), func(r *record) bool {
		r.dropDataUpTo(have)
		return r.backup > have && r.dropRemovals()
	})
}

// verify reads all that a restore of each backup would read, but shared data only once.
func (t *task) verify(ctx context.Context) error {
	first := t.spec.Backup
	if t.cursor.Reached != nil {
		first = t.cursor.Reached.Number + 1
	}
	ids, err := t.repo.list(ctx, first)
	if err != nil {
		return err
	}
	for _, id := range ids {
		if t.spec.Backup != 0 && id.Number != t.spec.Backup {
			break
		}
		switch err := t.verifyBackup(ctx, id); {
		case err == nil:
		case !errors.Is(err, errDamaged):
			return err
		case !t.repo.pruned(ctx, id):
			return durable.Permanent(fmt.Errorf("backup %d: %w: run `hawser backup create --full`, because later backups may share the damage", id.Number, err))
		}
	}
	if t.cursor.Backups == 0 {
		return durable.Permanent(errors.New("no backup was verified: it was pruned or deleted"))
	}
	t.Logger.Info("verified backups", event.Backup.Attr(), "backups", t.cursor.Backups)
	return nil
}

func (t *task) verifyBackup(ctx context.Context, id backupID) error {
	c := &t.cursor
	if c.Target == nil || c.Target.backupID != id {
		m, err := t.repo.manifest(ctx, id)
		if err != nil {
			return err
		}
		c.Target, c.After = m, position{}
	}
	_, stream := t.repo.added(ctx, c.Reached, c.Target, c.After)
	if err := inBatches(stream, t.tuning.batch, func(batch []*record) error {
		if err := t.repo.fetch(ctx, id.Chain, batch); err != nil {
			return err
		}
		for _, r := range batch {
			r.count(&t.progress)
			c.After = position{r.UpdateKey}
		}
		return t.saveIfDue(ctx)
	}); err != nil {
		return err
	}
	*c = cursor{Reached: c.Target, Backups: c.Backups + 1}
	return t.save(ctx)
}
