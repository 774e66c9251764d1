package cli

import (
	"path/filepath"
	"strings"
	"testing"
)

// TestStoppedBackupsShowAfterRecovery recovers a cluster whose next backup is a day away. Health and
// the list of jobs must say that the backups have stopped, until a full backup resumes them.
func TestStoppedBackupsShowAfterRecovery(t *testing.T) {
	d := newDrill(t, nil)
	d.form(2)
	n, dest := d.nodes[0], filepath.Join(d.dir, "backups", "site")
	d.exec(n, "backup", "create", "/", dest, "--every", "24h", "--key", "none")
	d.stop(d.nodes...)
	d.exec(n, "cluster", "recover", "--yes")
	d.start(n)
	d.awaitRefusal(n, "the cluster was recovered", "health")
	d.until("no job looks scheduled", func() (string, bool) {
		out, _, _ := run("backup", "status", "--config", n.Config())
		return out, strings.Contains(out, "failed") && !strings.Contains(out, "scheduled")
	})
	d.exec(n, "backup", "create", "/", dest, "--full")
	d.until("health is silent about the backups", func() (string, bool) {
		out, _, _ := run("health", "--config", n.Config())
		return out, !strings.Contains(out, "backup")
	})
}
