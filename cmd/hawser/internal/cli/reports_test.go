package cli

import (
	"context"
	"log/slog"
	"strings"
	"testing"

	"github.com/hawserfs/hawser/cmd/hawser/internal/api"
	"github.com/hawserfs/hawser/cmd/hawser/internal/parts/audit"
	"github.com/hawserfs/hawser/cmd/hawser/internal/parts/monitor"
	"github.com/hawserfs/hawser/internal/runner"
)

func TestStatusOmitsRowsOfZeros(t *testing.T) {
	st := sample()
	st.Packing = []api.Packing{{Volume: "quiet"}, {Volume: "failing"}}
	st.Packing[0].PassSeconds, st.Packing[1].Errors = 0.1, 1
	st.Recoding = []api.Recoding{{Volume: "quiet"}}
	var out strings.Builder
	writeStatus(&out, st)
	if got := out.String(); !strings.Contains(got, "failing") || strings.Contains(got, "quiet") || strings.Contains(got, "RECODING") {
		t.Errorf("got:\n%s", got)
	}
}

type twoJobs struct{}

func (twoJobs) Jobs(context.Context) (monitor.Jobs, error) {
	return monitor.Jobs{Jobs: []monitor.Job{
		{Name: "packing", State: runner.Idle}, {Name: "scrub", State: runner.Retrying},
	}}, nil
}

func TestJobsOmitsIdleOnes(t *testing.T) {
	socket := serveAdmin(t, twoJobs{})
	for line, listsIdle := range map[string]bool{"jobs": false, "jobs --all": true, "jobs -o json": true} {
		out, _, err := run(append(strings.Fields(line), "--socket", socket)...)
		if err != nil || !strings.Contains(out, "scrub") || strings.Contains(out, "packing") != listsIdle || strings.Contains(out, "idle jobs: 1") == listsIdle {
			t.Errorf("%s: got %q, %v", line, out, err)
		}
	}
}

// TestAuditNamesCommands checks that the audit log shows a command, and its request in words.
func TestAuditNamesCommands(t *testing.T) {
	dir := t.TempDir()
	socket := serveBlank(t, api.WithAudit(audit.New(dir, slog.New(slog.DiscardHandler))))
	if _, _, err := run("node", "undrain", "n2", "--socket", socket); err != nil {
		t.Fatal(err)
	}
	t.Setenv("HAWSER_NODE_DATA", dir)
	out, _, err := run("audit")
	if err != nil || !strings.Contains(out, "node undrain  drain node: node=n2 undo=true") {
		t.Errorf("got %q, %v", out, err)
	}
}
