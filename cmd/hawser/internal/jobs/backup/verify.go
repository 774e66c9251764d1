package backup

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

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
// It goes on after damage, and fails at the end.
func (t *task) verify(ctx context.Context) error {
	c := &t.cursor
	first := max(t.spec.Backup, c.Next)
	if c.Reached != nil {
		first = max(first, c.Reached.Number+1)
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
			if err := t.repo.confirmDamage(ctx); err != nil {
				return err
			}
			t.noteDamage(id, err)
			c.Reached, c.Target, c.Next = nil, nil, id.Number+1
			if err := t.save(ctx); err != nil {
				return err
			}
		}
	}
	if len(c.Damage) > 0 {
		return durable.Permanent(fmt.Errorf("%s: run `hawser backup create --full`, because later backups may share the damage; "+
			"`hawser backup restore --partial` restores what is intact", strings.Join(c.Damage, "; ")))
	}
	if c.Backups == 0 {
		return durable.Permanent(errors.New("no backup was verified: it was pruned or deleted"))
	}
	t.Logger.Info("verified backups", event.Backup.Attr(), "backups", c.Backups)
	return nil
}

// noteDamage logs a damaged object, and keeps the first few for the job's error.
func (t *task) noteDamage(id backupID, err error) {
	text, c := fmt.Sprintf("backup %d: %.300v", id.Number, err), &t.cursor
	if text == t.lastDamage || slices.Contains(c.Damage, text) {
		return
	}
	t.lastDamage = text
	t.Logger.Warn("backup is damaged", "backup", id.Number, "err", err)
	switch {
	case len(c.Damage) < maxNamedGaps:
		c.Damage = append(c.Damage, text)
	case len(c.Damage) == maxNamedGaps:
		c.Damage = append(c.Damage, "the log of the volume's leader names more")
	}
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
		if err := t.fetchIntact(ctx, id, batch); err != nil {
			return err
		}
		for _, r := range batch {
			if r.count(&t.progress); r.lost != nil {
				t.noteDamage(id, r.lost)
			}
			c.After = position{r.UpdateKey}
		}
		return t.saveIfDue(ctx)
	}); err != nil {
		return err
	}
	for _, err := range t.repo.missing(ctx, c.Target, position{}) {
		if err != nil {
			return err
		}
	}
	if c.Target.Contents != nil {
		if _, err := t.repo.readSettings(ctx, c.Target); err != nil {
			return err
		}
	}
	if name := c.Target.Junctions; name != "" {
		if _, err := t.repo.readJunctions(ctx, name); err != nil {
			return err
		}
	}
	if *c = (cursor{Reached: c.Target, Backups: c.Backups, Incomplete: c.Incomplete, Damage: c.Damage}); len(c.Damage) == 0 {
		c.Backups++ // after damage, a backup may share it
		if c.Reached.Gaps != nil {
			c.Incomplete++
		}
	}
	return t.save(ctx)
}
