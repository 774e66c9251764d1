package faulttest

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm/volume"
	"github.com/hawserfs/hawser/cmd/hawser/internal/api"
	"github.com/hawserfs/hawser/cmd/hawser/internal/jobs/backup"
	"github.com/hawserfs/hawser/cmd/hawser/internal/server/backend"
	"github.com/hawserfs/hawser/internal/testutil/testtier"
)

// TestPauseSparesRemovalsAndExpiry pauses the deletions of a cluster that keeps one hourly snapshot and one hourly backup.
// A client's removal and `hawser rm` must work. An hour later, the removed tree must be freed, and the first
// snapshot and the first backup must have expired, although the pause lasts.
func TestPauseSparesRemovalsAndExpiry(t *testing.T) {
	scenario(t, "one", testtier.Seed(t), func(c *testCluster) {
		w := newEmptyWorld(c, 1)
		defer w.unmount()
		w.must(w.admin().SetClusterPause(w.ctx(), api.ClusterPause{Paused: true}))
		w.mkdir("tree")
		w.must(w.write("tree/f", 0, largeContents))
		w.must(w.write("file", 0, largeContents))
		w.must(w.remove("file"))
		administer(w, w.admin().RemoveTree, api.RemoveTreeRequest{FilePath: api.NewFilePath(inMain("tree")), Keep: new(30 * time.Minute)})
		administer(w, w.admin().ScheduleSnapshots, api.ScheduleRequest{Volume: "main", Hourly: new(uint16(1))})
		administer(w, w.admin().CreateBackup, api.CreateBackupRequest{Volume: "main", Location: backupLocation, Every: new(time.Hour), Keep: new(uint32(1))})
		awaitKept := func(want string) {
			w.await(func() string {
				var snapshots []string
				for _, s := range w.mainSnapshots().Snapshots {
					if strings.HasPrefix(s.Name, "hourly-") {
						snapshots = append(snapshots, s.Name)
					}
				}
				var backups []uint64
				list, err := w.admin().ListBackups(w.ctx(), backupLocation, 10)
				for _, b := range list.Backups {
					backups = append(backups, b.Number)
				}
				removals := administer(w, w.admin().Removals, "/main")
				if got := fmt.Sprintf("removals: %d, snapshots: %v, backups: %v", len(removals), snapshots, backups); got != want {
					return fmt.Sprintf("the cluster has %q, want %q (error: %v)", got, want, err)
				}
				return ""
			})
		}
		awaitKept("removals: 1, snapshots: [hourly-2000-01-01_0000], backups: [1]")
		w.powerOffForAnHour()
		awaitKept("removals: 0, snapshots: [hourly-2000-01-01_0100], backups: [2]")
		if pause, err := w.admin().ClusterPause(w.ctx()); err != nil || !pause.Paused {
			c.fail("the pause has ended (error: %v)", err)
		}
		w.must(w.admin().SetClusterPause(w.ctx(), api.ClusterPause{}))
	})
}

// TestBackupIsNoUse backs up a file below a purge rule. The file's last use must stay as it was,
// whereas a client's read must advance it within the same time.
func TestBackupIsNoUse(t *testing.T) {
	scenario(t, "one", testtier.Seed(t), func(c *testCluster) {
		w := newEmptyWorld(c, 1)
		defer w.unmount()
		w.mkdir("scratch")
		administer(w, w.admin().SetLifecycleRule, api.LifecycleRule{Path: inMain("scratch"), Match: "*", PurgeAfter: 24 * time.Hour})
		w.must(w.write("scratch/f", 0, largeContents))
		lastUse := func() cluster.Time {
			for range 3 { // a front-end commits access times every 10 s
				w.run(4 * time.Second)
				w.renewLeases()
			}
			_, a, err := backend.Lookup(w.ctx(), c.machines[0].node.Member(), inMain("scratch/f"))
			w.must(err)
			return volume.LastUse(&a)
		}
		written := lastUse()
		administer(w, w.admin().CreateBackup, api.CreateBackupRequest{Volume: "main", Location: backupLocation})
		w.await(func() string { return w.unlessDone("main", backup.TypeBackup, "") })
		if sent := w.bucket.BytesPut(); sent < int64(len(largeContents)) {
			c.fail("the backup has sent only %d bytes", sent)
		}
		if got := lastUse(); got != written {
			c.fail("the backup has moved the last use from %d to %d", written, got)
		}
		w.must(errOf(w.readAll(w.nfs(), w.handle(w.nfs(), inMain("scratch/f")))))
		if got := lastUse(); got <= written {
			c.fail("a client's read has left the last use at %d", got)
		}
	})
}
