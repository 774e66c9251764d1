package faulttest

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/hawserfs/hawser/cluster/fsm/volume"
	"github.com/hawserfs/hawser/cmd/hawser/internal/api"
	"github.com/hawserfs/hawser/cmd/hawser/internal/jobs/backup"
	"github.com/hawserfs/hawser/cmd/hawser/internal/jobs/durable"
	"github.com/hawserfs/hawser/internal/problem"
	"github.com/hawserfs/hawser/internal/testutil/testtier"
)

// TestBackupsAfterPoolRecovery recovers a volume whose job record predates its last backup. Health must say
// so long before the next backup is due, and the cluster's job must neither add nor prune a backup.
func TestBackupsAfterPoolRecovery(t *testing.T) {
	scenario(t, "stale", testtier.Seed(t), func(c *testCluster) {
		c.bucket = newBucket(c.rng.Uint64())
		c.shortenGrace()
		c.formPools(recoveredPools)
		c.load.stop()
		c.must(c.load.history.check())
		admin := c.inPool("b")[0].node.Backend()
		c.must(errOf(admin.AddRemote(c.ctx(), bucketRequest(remoteName))))
		req := api.CreateBackupRequest{Location: remoteName + ":site", Every: new(24 * time.Hour), Keep: new(uint32(1))}
		awaitJob := func(name string, done func(api.BackupJob) bool) {
			c.await(func() string {
				if jobs, err := admin.BackupJobs(c.ctx(), name); len(jobs) != 1 || !done(jobs[0]) {
					return fmt.Sprintf("the jobs of %s are %+v (error: %v)", name, jobs, err)
				}
				return ""
			})
		}
		backUp := func(number uint64) {
			c.must(errOf(admin.CreateClusterBackup(c.ctx(), req)))
			for _, name := range []string{backup.WholeCluster, "main"} {
				awaitJob(name, func(j api.BackupJob) bool { return j.State == backup.Scheduled && j.Last.Number == number })
			}
			c.run(5 * time.Second) // for the retention
		}
		v, err := c.leader(mainVolume).node.Member().Volume(mainVolume)
		c.must(err)
		backUp(1)
		stale := v.View().Jobs(backup.TypeBackup)[0]
		backUp(2)
		c.must(errOf(durable.Update(c.ctx(), v, stale.JobKey, func(j *volume.Job) error {
			j.Spec, j.Cursor, j.Due = stale.Spec, stale.Cursor, stale.Due
			return nil
		})))

		lost := c.loseQuorum((*machine).kill)
		c.recoverPool(api.PoolRecoveryRequest{})
		c.await(func() string {
			if r := c.leader(mainVolume).health(); !r.Details.Has(problem.BackupUncovered) {
				return fmt.Sprintf("the volume's pool reports only %q", r.Problems)
			}
			return ""
		})
		c.must(errOf(admin.CreateClusterBackup(c.ctx(), req)))
		awaitJob(backup.WholeCluster, func(j api.BackupJob) bool { return strings.Contains(j.Error, "has written backup 2") })
		list, err := admin.ListBackups(c.ctx(), req.Location, 10)
		c.must(err)
		if last := list.Backups[len(list.Backups)-1]; last.Number != 2 || list.Backups[0].Number > 2 {
			c.fail("the backups of the configuration are %+v", list.Backups)
		}

		for _, m := range lost {
			m.start()
		}
		c.must(errOf(admin.CancelBackup(c.ctx(), api.CancelBackupRequest{Location: req.Location, Junctions: true})))
		c.awaitWell()
		c.load = startWorkload(c)
	})
}
