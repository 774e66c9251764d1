package backup

import (
	"cmp"
	"context"
	"errors"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm/volume"
	"github.com/hawserfs/hawser/cmd/hawser/internal/jobs/durable"
)

// A volume may be older than its backups. Backing it up would then roll the followers
// back and let the retention delete the newer files, so the operator must ask for that.
const divergedHint = "restore what you need from there first, then run `hawser backup create --full`, " +
	"which also applies the retention and updates followers; or cancel the job and choose a new destination"

// checkCluster returns an error if a backup job predates a recovery.
func (s Stores) checkCluster(spec *Spec) error {
	if spec.Cluster == s.Cluster {
		return nil
	}
	return cluster.EEXIST.Errorf("the cluster was recovered, so %q may have newer files than the volume: %s", spec.Location.Name, divergedHint)
}

// checkNewest fails the job if someone else has added a backup since its last one,
// or before its first.
func (t *task) checkNewest(newest backupID) error {
	if t.cursor.mayFollow(newest, &t.spec) {
		return nil
	}
	return durable.Permanent(foreignBackup(newest, t.spec.Location))
}

// mayFollow reports whether the job has written the newest backup, or has been asked for a full one.
func (c *cursor) mayFollow(newest backupID, spec *Spec) bool {
	last := cmp.Or(c.Last, &source{})
	return last.Request < spec.FullRequest || newest.Number <= last.Number || c.Pending != nil && newest == c.Pending.backupID
}

// wasRecovered reports whether a volume may have returned to an earlier state, together with its job records.
func (s Stores) wasRecovered(v Volume) bool { return s.Recovered(v.Record().ID) }

// MayHaveToStop reports whether a recovery may have stopped a job of TypeBackup. Such a job should run before it is
// due, or it would look well until then.
func (s Stores) MayHaveToStop(v Volume, j volume.Job) bool {
	spec, _, _ := decodeJob(&j) // the job reports an error itself
	return s.checkCluster(&spec) != nil || s.wasRecovered(v)
}

// checkRecovered is checkNewest for a recovered volume, whether or not a backup is due.
func (t *task) checkRecovered(ctx context.Context) error {
	if !t.Stores.wasRecovered(t.Volume) {
		return nil
	}
	newest, err := t.repo.newest(ctx, 0)
	return cmp.Or(err, t.checkNewest(newest))
}

// checkIncludable returns EEXIST if a recovery has stopped the backups of a volume to a location, or will
// stop them at their next attempt. The volume may have lost the job's record too.
func (s Stores) checkIncludable(ctx context.Context, v Volume, l Location) error {
	key := volume.JobKey{Type: TypeBackup, Name: l.Name}
	if j, exists := v.View().Job(key); exists {
		spec, _, _ := decodeJob(&j) // the job reports an error itself
		if err := s.checkCluster(&spec); err != nil {
			return err
		}
	}
	if !s.wasRecovered(v) {
		return nil
	}
	r, err := s.Open(ctx, l)
	if errors.Is(err, cluster.ENOENT) {
		return nil
	}
	if err != nil {
		return err
	}
	newest, err := r.newest(ctx, 0)
	if err != nil {
		return err
	}
	j, _ := v.View().Job(key) // read after the listing, because the job may have added a backup meanwhile
	spec, c, err := decodeJob(&j)
	if err != nil || c.mayFollow(newest, &spec) {
		return err
	}
	return foreignBackup(newest, l)
}

func foreignBackup(id backupID, l Location) error {
	return cluster.EEXIST.Errorf("another job, a copy of this cluster or this job before a recovery has written backup %d to %q: %s",
		id.Number, l.Name, divergedHint)
}
