package backup

import (
	"context"
	"errors"
	"fmt"
	"math"
	"slices"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm/volume"
	"github.com/hawserfs/hawser/internal/event"
	"github.com/hawserfs/hawser/internal/wait"
)

// restore brings a mirror to the wanted backup, and then follows or promotes it.
func (t *task) restore(ctx context.Context) error {
	m, ok := t.Volume.View().Mirror()
	if !ok {
		return t.reinstate(ctx) // an earlier run promoted it
	}
	// Readers wait for a switch, so it must not depend on the repository.
	if target := t.cursor.Target; target != nil && (m.Switch != 0 || m.At == target.point()) {
		if err := t.switchOver(ctx); err != nil {
			return err
		}
	}
	if !t.spec.Offline {
		if err := t.follow(ctx); err != nil {
			return err
		}
	}
	if err := t.discard(ctx); err != nil {
		return err
	}
	if t.needsPause() {
		if err := t.Host.PauseDeletions(ctx); err != nil {
			return err
		}
	}
	if err := t.step(ctx, volume.MirrorPromote, volume.MirrorPoint{}); err != nil {
		return err
	}
	t.Logger.Info("restored volume is writable", event.Backup.Attr())
	return t.reinstate(ctx)
}

// needsPause reports whether the cluster's deletions must be paused before the promotion lets the volume's bins expire.
// A backup without settings does not say whether a pause was keeping its bins.
func (t *task) needsPause() bool {
	if !t.spec.Settings.withCluster() {
		return false
	}
	if t.withSettings(t.cursor.Reached) {
		return t.cursor.Reached.Contents.Rules > 0
	}
	v := t.Volume.View()
	return slices.ContainsFunc(v.Removals(), func(r volume.Removal) bool { return v.IsBin(&r) })
}

func (t *task) follow(ctx context.Context) (err error) {
	if t.repo, err = t.Stores.reopen(ctx, &t.spec); err != nil {
		return err
	}
	for {
		resumed := t.cursor.Target != nil // a newer backup may exist by now
		if err := t.chooseTarget(ctx); err != nil {
			return err
		}
		switch target := t.cursor.Target; {
		case target != nil:
			if err = t.update(ctx); !t.spec.Follow && !resumed && t.cursor.Reached == target {
				return err // it must end even if the source keeps sending backups
			}
		case !t.spec.Follow:
			return nil
		case t.run.Job().Error != "":
			err = t.save(ctx)
		case !wait.Sleep(ctx, t.tuning.poll):
			err = ctx.Err()
		}
		if err != nil {
			return err
		}
	}
}

// chooseTarget sets the next backup to restore, unless the mirror is up to date.
func (t *task) chooseTarget(ctx context.Context) error {
	want := t.spec.Backup
	if target := t.cursor.Target; target != nil && (want == 0 || want == target.Number) {
		return nil
	}
	m, _ := t.Volume.View().Mirror()
	if err := t.discard(ctx); err != nil || want != 0 && want == m.At.Number {
		return err
	}
	if want == 0 && m.Complete() {
		switch newest, err := t.repo.newest(ctx, m.At.Number); {
		case err != nil || newest.Number == m.At.Number:
			return err
		case newest.Number == 0:
			return fmt.Errorf("node %s finds neither backup %d nor a newer one at %q", t.Stores.Node, m.At.Number, t.spec.Location.Name)
		}
	}
	target, err := t.repo.find(ctx, want)
	if err == nil {
		err = t.repo.checkSame(ctx)
	}
	if err != nil {
		return err
	}
	if t.cursor.Target, t.progress = target, (volume.JobProgress{}); shared(m.At, target) == 0 {
		t.progress.TotalFiles, t.progress.TotalBytes = target.Files, target.Bytes
	}
	return t.save(ctx)
}

// shared returns the number of at if it is a predecessor of m, and otherwise 0.
func shared(at volume.MirrorPoint, m *manifest) uint64 {
	if at.Chain != m.Chain || at.Number > m.Number {
		return 0
	}
	return at.Number
}

// update stages the target and switches to it. It gives up a target that is damaged or
// pruned if a newer backup will do.
func (t *task) update(ctx context.Context) error {
	target, start := t.cursor.Target, t.cursor.After
	err := inBatches(t.updates(ctx), t.tuning.batch, func(batch []*record) error { return t.stage(ctx, batch) })
	if err == nil {
		// A run that finds the switch begun stages nothing again, so the record must have the gaps and the reduced classes.
		if err := t.saveIfPast(ctx, start); err != nil {
			return err
		}
		return t.switchOver(ctx)
	}
	if errors.Is(err, errDamaged) && t.spec.Backup == 0 {
		if newer, _ := t.repo.newest(ctx, target.Number+1); newer.Number != 0 {
			return t.discard(ctx)
		}
	}
	err = errors.Join(err, t.saveIfPast(ctx, start)) // or each attempt would stage the same updates again, and keep their data
	if !t.spec.Follow && !t.spec.Partial {
		err = withPartialHint(err)
	}
	return fmt.Errorf("restore backup %d: %w", target.Number, err)
}

// saveIfPast saves the cursor if it has advanced beyond a position. Otherwise the job keeps its last error and its backoff.
func (t *task) saveIfPast(ctx context.Context, start position) error {
	if t.cursor.After == start {
		return nil
	}
	return t.save(ctx)
}

// updates returns the remaining records that turn the mirror into the target.
func (t *task) updates(ctx context.Context) records {
	m, _ := t.Volume.View().Mirror()
	target := t.cursor.Target
	have := shared(m.At, target)
	layers := target.layersAfter(have)
	stream := t.repo.records(ctx, target.Chain, layers, t.cursor.After)
	if len(layers) == len(target.Layers) { // the lowest layer records no removals
		stream = merge(removeAll(ctx, t.Volume.View(), t.cursor.After), filter(stream, (*record).dropRemovals))
	}
	return filter(stream, func(r *record) bool {
		r.dropDataUpTo(have)
		return r.backup > have
	})
}

// removeAll returns records that remove the contents of a mirror.
func removeAll(ctx context.Context, v volume.View, after position) records {
	s := scanner{from: v, to: v, check: func() error {
		if _, ok := v.Mirror(); !ok {
			return cluster.EAGAIN.Errorf("the volume's replica on this node was closed")
		}
		return nil
	}}
	return func(yield func(*record, error) bool) {
		for d, err := range s.differences(ctx, after) {
			if err == nil {
				err = s.check()
			}
			if err != nil {
				yield(nil, err)
				return
			}
			r := &record{UpdateKey: d.UpdateKey, Remove: d.Kind != volume.UpdateData, backup: math.MaxUint64}
			if !r.Remove {
				r.pieces = []piece{{len: chunkSize, hole: true}}
			}
			if !yield(r, nil) {
				return
			}
		}
	}
}

// step repeats an action until nothing is staged.
func (t *task) step(ctx context.Context, action volume.MirrorAction, to volume.MirrorPoint) error {
	for {
		if err := t.Volume.Commit(ctx, volume.StepMirror{Fence: t.run.Job().Fence(), Action: action, To: to}); err != nil {
			return fmt.Errorf("update the volume: %w", err)
		}
		if m, _ := t.Volume.View().Mirror(); m.Staged == 0 {
			return nil
		}
	}
}

func (t *task) switchOver(ctx context.Context) error {
	target := t.cursor.Target
	if err := t.step(ctx, volume.MirrorSwitch, target.point()); err != nil {
		return err
	}
	if m, _ := t.Volume.View().Mirror(); m.At != target.point() {
		return cluster.EAGAIN.Errorf("the switch to backup %d was interrupted", target.Number)
	}
	t.Logger.Info("restored backup", event.Backup.Attr(), "backup", target.Number)
	t.cursor.Gaps.name(ctx, t.Volume.View(), cluster.RootIno)
	target.Gaps = target.Gaps.plus(t.cursor.Gaps)
	t.cursor = cursor{Reached: target, Settings: t.cursor.Settings}
	return t.save(ctx)
}

// discard drops the target, and only then its staged updates, so that no run resumes it.
func (t *task) discard(ctx context.Context) error {
	if t.cursor.Target != nil {
		t.cursor = cursor{Reached: t.cursor.Reached, Settings: t.cursor.Settings}
		if err := t.save(ctx); err != nil {
			return err
		}
	}
	if m, ok := t.Volume.View().Mirror(); ok && m.Staged == 0 {
		return nil
	}
	return t.step(ctx, volume.MirrorDiscard, volume.MirrorPoint{})
}
