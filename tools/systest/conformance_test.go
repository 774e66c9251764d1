package systest

import (
	"context"
	"encoding/json"
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/hawserfs/hawser/internal/testutil/testtier"
	"github.com/hawserfs/hawser/tools/conformance"
)

// TestConformance checks a real cluster against the RFCs, through a Raft follower and through a
// floating address.
func TestConformance(t *testing.T) {
	testtier.FullOnly(t)
	t.Parallel()
	c := startCluster(t, 3, 0)
	c.must(1, "address", "add", floating(0)+"/24")
	c.server(floating(0))
	ctx, cancel := context.WithTimeout(t.Context(), 5*time.Minute)
	defer cancel()
	for _, address := range testtier.Slice(t, 1, []string{c.lab.HostAddr(c.leader(1)%3 + 1), floating(0)}) {
		out, err := c.lab.Command(ctx, 0, hawser, "conformance", "-o", "json", address+"/main").Output()
		var report conformance.Report
		if err := errors.Join(err, json.Unmarshal(out, &report)); err != nil || report.Passed == 0 {
			t.Errorf("at %s: %d cases passed: %v", address, report.Passed, err)
		}
		for _, r := range report.Results {
			// Delegations are off by default. No other case may be skipped.
			expected := r.Outcome == conformance.Skipped && strings.HasPrefix(r.Name, "delegation") && strings.Contains(r.Message, "delegates nothing")
			if r.Outcome != conformance.Passed && !expected {
				t.Errorf("at %s: %s", address, &r)
			}
		}
	}
	c.check()
}
