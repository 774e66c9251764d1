package backup

import (
	"cmp"
	"context"
	"errors"
	"time"

	"github.com/hawserfs/hawser/cluster/fsm/volume"
)

// Pruning reads the metadata of all kept backups, which takes hours for a large volume. A backup job
// therefore prunes only if a backup has expired, and only for a short time. It leaves a longer prune to a
// job of TypePrune, which runs beside the next backups. That job has no retention of its own. It asks the
// backup job's record when it begins, and again before it drops a backup.

var (
	errPruneExists      = errors.New("a prune job is running")
	errRetentionChanged = errors.New("the backup job has stopped, or keeps more backups now")
)

func (t *task) pruneKey() volume.JobKey {
	return volume.JobKey{Type: TypePrune, Name: t.spec.Location.Name}
}

// applyRetention prunes for a backup job.
func (t *task) applyRetention(ctx context.Context) error {
	c := &t.cursor
	confirmed := timeOf(t.Volume.ConfirmedTime())
	retention := t.spec.retentionAt(confirmed)
	if retention == (Retention{}) {
		return nil
	}
	newest, err := t.repo.newest(ctx, c.Last.Number)
	if err = cmp.Or(err, t.checkNewest(newest)); err != nil || t.pruneIsDelegated() {
		return err
	}
	if !c.Pruning {
		dropped, _, err := t.repo.retain(ctx, retention, confirmed)
		if err != nil || len(dropped) == 0 {
			return err
		}
		c.Pruning = true
		if err := t.run.Note(ctx, marshal(c)); err != nil {
			return err
		}
	}
	switch err := t.pruneOrDelegate(ctx, retention, confirmed); {
	case errors.Is(err, errPruneExists): // the next backup tries again
		return nil
	case err != nil:
		return err
	}
	c.Pruning = false
	return t.run.Note(ctx, marshal(c))
}

// pruneIsDelegated reports whether a prune job is applying this backup job's retention.
func (t *task) pruneIsDelegated() bool {
	j, _ := t.Volume.View().Job(t.pruneKey())
	spec, _, _ := decodeJob(&j) // that job reports an error itself
	return j.State == volume.JobActive && spec.Delegated && spec.Repository == t.spec.Repository
}

func (t *task) pruneOrDelegate(ctx context.Context, retention Retention, now time.Time) error {
	p := pruner{repo: t.repo, candidates: t.tuning.candidates, report: func(uint64, uint64, uint64) error { return nil }}
	brief, cancel := context.WithCancel(ctx) // a rate limit would fail ahead of a deadline
	defer cancel()
	timer := time.AfterFunc(min(t.tuning.prune, cmp.Or(t.spec.Every/2, t.tuning.prune)), cancel)
	defer timer.Stop()
	if err := p.run(brief, retention, now); err == nil || brief.Err() == nil {
		return err
	}
	_, err := activate(ctx, t.Volume, t.pruneKey(), func(j *volume.Job, s *Spec) error {
		if j.Version != 0 && j.State == volume.JobActive && !s.Delegated {
			return errPruneExists
		}
		*s = Spec{
			Rate: t.spec.Rate, Location: t.spec.Location, Repository: t.spec.Repository,
			VolumeSince: t.Volume.Record().Since, Delegated: true,
		}
		j.Cursor, j.Progress = nil, volume.JobProgress{}
		return nil
	})
	return err
}

// pruneForBackups runs a delegated prune.
func (t *task) pruneForBackups(ctx context.Context, p *pruner) error {
	retention, err := t.retentionOfBackups(ctx)
	if err != nil || retention == (Retention{}) {
		return err
	}
	p.confirm = func() error {
		current, err := t.retentionOfBackups(ctx)
		if err == nil && retention.KeepsFewer(current) {
			return errRetentionChanged
		}
		return err
	}
	if err := p.run(ctx, retention, timeOf(t.Volume.ConfirmedTime())); !errors.Is(err, errRetentionChanged) {
		return err
	}
	return nil // the next backup applies the new retention
}

// retentionOfBackups returns the retention of the location's backup job. It keeps all backups if that
// job is gone, or must not prune (diverged.go).
func (t *task) retentionOfBackups(ctx context.Context) (Retention, error) {
	newest, err := t.repo.newest(ctx, 0)
	if err != nil {
		return Retention{}, err
	}
	// A commit proves that this node still runs the job, and brings its view up to date.
	if err := t.run.Note(ctx, marshal(t.cursor)); err != nil {
		return Retention{}, err
	}
	j, _ := t.Volume.View().Job(volume.JobKey{Type: TypeBackup, Name: t.spec.Location.Name})
	spec, c, err := decodeJob(&j)
	stopped := j.State == volume.JobFailed || t.Stores.checkCluster(&spec) != nil || !c.mayFollow(newest, &spec)
	if err != nil || stopped || spec.Repository != t.spec.Repository {
		return Retention{}, err
	}
	return spec.retentionAt(timeOf(t.Volume.ConfirmedTime())), nil
}
