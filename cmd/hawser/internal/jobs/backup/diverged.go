package backup

import (
	"cmp"

	"github.com/hawserfs/hawser/cluster"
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
	last, pending := cmp.Or(t.cursor.Last, &source{}), t.cursor.Pending
	if last.Request < t.spec.FullRequest || newest.Number <= last.Number || pending != nil && newest == pending.backupID {
		return nil
	}
	return durable.Permanent(foreignBackup(newest, t.spec.Location))
}

func foreignBackup(id backupID, l Location) error {
	return cluster.EEXIST.Errorf("another job or a copy of this cluster has written backup %d to %q: %s", id.Number, l.Name, divergedHint)
}
