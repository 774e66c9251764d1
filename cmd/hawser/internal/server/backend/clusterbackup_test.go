package backend

import (
	"os"
	"testing"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cmd/hawser/internal/api"
	"github.com/hawserfs/hawser/cmd/hawser/internal/jobs/remotes"
)

// TestClusterBackupsNeedLevel7 checks that nothing is written while a node may still run an earlier release.
func TestClusterBackupsNeedLevel7(t *testing.T) {
	ctx, n := startMember(t, cluster.Level6)
	dir := t.TempDir()
	svc := &backupService{member: n, remotes: remotes.NewPool(n.Registry, nil), directories: []string{dir}}
	const refusal = "need feature level 7"
	wantError(t, errOf(svc.CreateClusterBackup(ctx, api.CreateBackupRequest{Location: dir})), refusal)
	wantError(t, errOf(svc.BeginClusterRestore(ctx, api.BackupRequest{Location: dir})), refusal)
	if files, err := os.ReadDir(dir); err != nil || len(files) > 0 {
		t.Errorf("the destination has %v (%v)", files, err)
	}
	wantError(t, errOf(n.Upgrade().Finish(ctx)), "")
	wantError(t, errOf(svc.CreateClusterBackup(ctx, api.CreateBackupRequest{Location: dir})), "")
}
