package cli

import (
	"strings"
	"testing"

	"github.com/hawserfs/hawser/cluster/member"
	"github.com/hawserfs/hawser/cmd/hawser/internal/api"
	"github.com/hawserfs/hawser/cmd/hawser/internal/observe/health"
	"github.com/hawserfs/hawser/internal/problem"
)

// TestRemediesAreShown prints a status with warnings, and then with outages too. Both commands must
// keep their first line, and show each remedy once, on one line below its problem. A warning
// that follows from another problem has none.
func TestRemediesAreShown(t *testing.T) {
	remedyOf := func(p problem.Problem) string { return "  -> " + oneLine(p.Remedy) + " (" + p.Runbook + ")\n" }
	paused, lost := problem.DeletionsPaused.New("", "paused"), problem.JunctionLost.New("/a\nproblem: forged", "lost")
	leaderless := problem.NoLeader.New("1", "first")
	st := api.Status{Cluster: member.Status{Self: "n1", Member: true}}
	check := func(wantHealth, wantStatus string) {
		t.Helper()
		var gotHealth, gotStatus strings.Builder
		writeHealth(&gotHealth, health.Assess(st))
		writeStatus(&gotStatus, st)
		if gotHealth.String() != wantHealth || !strings.HasPrefix(gotStatus.String(), wantStatus+"\n") {
			t.Errorf("got\n%s\n%s\nwant\n%s\n%s", &gotHealth, &gotStatus, wantHealth, wantStatus)
		}
	}
	check("OK: all is well\n", "all is well\n")

	down := problem.NodeDown.New("n2", "down")
	st.Cluster.Report(paused, down, problem.DataDegraded.New("main", "degraded"), lost)
	warnings := "paused\n" + remedyOf(paused) + "problem: down\n" + remedyOf(down) + "problem: degraded\nproblem: lost\n" + remedyOf(lost)
	check("WARNING: "+warnings, "problem: "+warnings)

	st.Cluster.Report(leaderless, problem.NoLeader.New("2", "second"))
	all := "problem: " + warnings + "problem: first\n" + remedyOf(leaderless) + "problem: second\n"
	check("CRITICAL: group 1 has no leader; group 2 has no leader\n"+all, all)
}
