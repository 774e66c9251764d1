package cli

import (
	"os"
	"strings"
	"syscall"
	"testing"

	"github.com/hawserfs/hawser/cmd/hawser/internal/api"
	"github.com/hawserfs/hawser/internal/testutil/testtier"
)

// TestReloadServer changes the file of a server process, and reloads it by signal and by command.
func TestReloadServer(t *testing.T) {
	testtier.FullOnly(t)
	d := &drill{T: t, dir: t.TempDir()}
	n := d.machine("n1")
	n.conf.Log.Level = "error"
	d.start(n)
	hangUp := func(want string) {
		t.Helper()
		d.configure(n)
		d.must(n.Cmd.Process.Signal(syscall.SIGHUP))
		d.until("the log has "+want, func() (string, bool) {
			log, _ := os.ReadFile(n.Log())
			return string(log), strings.Contains(string(log), want)
		})
	}

	n.conf.Log.Level, n.conf.Log.Format = "info", "json"
	hangUp("applied=log.level") // only the new level shows this line
	hangUp("settings=log.format")

	n.conf.Scrub.Rate, n.conf.Repair.Parallel = 1<<20, 65
	hangUp("nothing has changed")
	d.awaitRefusal(n, "repair.parallel", "config", "check", "--reload")
	d.must(os.WriteFile(n.Config(), nil, 0o600))
	if _, err := api.Dial(n.conf.Listen.Admin).ReloadConfig(t.Context()); err == nil || !strings.Contains(err.Error(), "no settings") {
		t.Errorf("reloading an empty file: got %v", err)
	}
	n.conf.Repair.Parallel = 0
	d.configure(n)
	if got, want := d.exec(n, "config", "check", "--reload"), "applied: scrub.rate\nneeds a restart: log.format\n"; got != want {
		t.Errorf("got %q, want %q", got, want)
	}
	n.conf.Listen.Admin += "2"
	d.configure(n)
	d.awaitRefusal(n, "restart the server instead", "config", "check", "--reload")
}
