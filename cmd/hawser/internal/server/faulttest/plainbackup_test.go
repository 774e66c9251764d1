package faulttest

import (
	"bytes"
	"fmt"
	"testing"
	"time"

	"github.com/hawserfs/hawser/cluster/fsm/volume"
	"github.com/hawserfs/hawser/cmd/hawser/internal/api"
	"github.com/hawserfs/hawser/cmd/hawser/internal/jobs/backup"
	"github.com/hawserfs/hawser/cmd/hawser/internal/jobs/durable"
	"github.com/hawserfs/hawser/cmd/hawser/internal/server/backend"
	"github.com/hawserfs/hawser/internal/problem"
	"github.com/hawserfs/hawser/internal/testutil/testtier"
)

// TestPlainBackupsAfterRecovery gives a volume that was restored from encrypted backups the plain schedule
// that an earlier release would store. Health must report it until a command asks for plaintext.
func TestPlainBackupsAfterRecovery(t *testing.T) {
	scenario(t, "schedule", testtier.Seed(t), func(c *testCluster) {
		const name = "/recovered"
		w := newWorld(c, 3)
		defer w.unmount()
		useNewKey(w)
		w.needBackup()
		administer(w, w.admin().RestoreBackup, api.BackupRequest{Location: backupLocation, Volume: name})
		w.await(func() string { return w.unlessDone(name, backup.TypeRestore, "") })
		req := api.CreateBackupRequest{Volume: name, Location: copyRemoteName + ":plain", Key: backup.NoKey, Every: new(time.Hour)}
		administer(w, w.admin().CreateBackup, req)

		v, _, err := backend.Lookup(w.ctx(), w.machines[0].node.Member(), name)
		w.must(err)
		_, err = durable.Update(w.ctx(), v, v.View().Jobs(backup.TypeBackup)[0].JobKey, func(j *volume.Job) error {
			j.Spec = bytes.Replace(j.Spec, []byte(`"plain_on_request":true`), []byte(`"plain_on_request":false`), 1)
			return nil
		})
		w.must(err)
		awaitReport := func(want bool) {
			w.await(func() string {
				if s, err := w.admin().Status(w.ctx()); err != nil || s.Cluster.Details.Has(problem.BackupPlain) != want {
					return fmt.Sprintf("health reports %v (error: %v)", s.Cluster.Details, err)
				}
				return ""
			})
		}
		awaitReport(true)
		administer(w, w.admin().CreateBackup, req)
		awaitReport(false)
	})
}
