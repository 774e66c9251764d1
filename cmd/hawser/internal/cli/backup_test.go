package cli

import (
	"context"
	"path/filepath"
	"strings"
	"testing"

	"github.com/hawserfs/hawser/cmd/hawser/internal/api"
	"github.com/hawserfs/hawser/cmd/hawser/internal/jobs/backup"
)

// A backupTaker is a server with some keys, whose destination is encrypted with the key jobKey.
type backupTaker struct {
	keys   []api.Key
	jobKey string
}

func (b *backupTaker) Keys(context.Context) ([]api.Key, error) { return b.keys, nil }

func (b *backupTaker) CreateBackup(context.Context, api.CreateBackupRequest) (job api.BackupJob, _ error) {
	job.Options.Key = b.jobKey
	return job, nil
}

// TestPlainBackupsAreNamed checks that create warns about a plain destination only if the cluster
// has a key, and the command did not ask for plaintext.
func TestPlainBackupsAreNamed(t *testing.T) {
	keys := []api.Key{{Name: "vault"}}
	for _, c := range []struct {
		server backupTaker
		flag   string
		warns  bool
	}{
		{backupTaker{keys: keys}, "--full", true},
		{backupTaker{keys: keys}, "--key=none", false},
		{backupTaker{keys: keys, jobKey: "vault"}, "--full", false},
		{backupTaker{}, "--full", false},
	} {
		_, shown, err := run("backup", "create", "/main", "/nas", c.flag, "--no-wait", "--yes", "--socket", serveAdmin(t, &c.server))
		if err != nil || strings.Contains(shown, "not encrypted") != c.warns {
			t.Errorf("%+v: got %q, %v", c, shown, err)
		}
	}
}

// TestCancelRestoreOfATree dismisses a restore that has exceeded a quota and freed its copy. The schedule and the record of a
// finished restore, which lifecycle rules need, must stay.
func TestCancelRestoreOfATree(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	f, dest := startForest(t, dir, "a"), filepath.Join(dir, "main")
	f.mkdir("/main/tree", "/main/tree/a", "/main/tree/b", "/main/tree/c", "/main/small")
	f.says("quota set /main/small --files 3")
	f.awaits("quota list", "ok")
	f.says("backup create /main " + dest + " --every 1h")
	f.says("backup restore "+dest+" /main/finished --path /main/tree", "restored /main/finished")
	f.fails("backup restore "+dest+" /main/small/tree --path /main/tree", "quota exceeded", "!goes on")
	f.lists("find /main/small --relative", ".")
	f.says("rm list", "!hawser-restore")

	f.says("backup cancel "+dest+" --job extract", "stopped the extract job for /main/small/tree\n", "!/main/finished")
	f.says("backup status", "every 1h")
	f.says("jobs", "extract /main/finished", "!/main/small")
}

func TestRetryingRestoreSaysHowToStopIt(t *testing.T) {
	j := api.BackupJob{Type: backup.TypeExtract, Location: "vault:main", State: backup.Retrying, Waiting: true, Error: "try again later"}
	err := backupFailure(j)
	if err == nil || !strings.Contains(err.Error(), "`hawser backup cancel vault:main --job extract`") {
		t.Errorf("got %v, want the command that stops only the restore", err)
	}
}
