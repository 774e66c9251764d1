package cli

import (
	"context"
	"strings"
	"testing"

	"github.com/hawserfs/hawser/cmd/hawser/internal/api"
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
