package cli

import (
	"context"
	"strings"
	"testing"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cmd/hawser/internal/api"
)

type fixedCheck api.CheckSummary

func (f fixedCheck) Check(context.Context, api.CheckRequest, func(api.CheckEvent)) (api.CheckSummary, error) {
	return api.CheckSummary(f), nil
}

func TestIncompleteDataCheckFails(t *testing.T) {
	for _, sum := range []fixedCheck{{Skipped: []cluster.StoreID{3}}, {SkippedRemotes: []string{"remote lake"}}} {
		out, _, err := run("check", "--data", "--socket", serveAdmin(t, sum))
		if err == nil || !strings.Contains(out, "NOT CHECKED") {
			t.Errorf("%+v: got %q, %v", sum, out, err)
		}
	}
	if out, _, err := run("check", "--data", "--socket", serveAdmin(t, fixedCheck{})); err != nil {
		t.Errorf("a complete check: got %q, %v", out, err)
	}
}

// TestCheckAdvisesRepair checks that an incomplete check names repair if it has skipped a store, but not for a remote.
func TestCheckAdvisesRepair(t *testing.T) {
	for _, sum := range []api.CheckSummary{{Skipped: []cluster.StoreID{2}}, {SkippedRemotes: []string{"lake"}}} {
		err := checkOutcome(api.CheckRequest{Data: true}, sum)
		if err == nil || strings.Contains(err.Error(), "hawser repair status") != (len(sum.Skipped) > 0) {
			t.Errorf("%+v: got %v", sum, err)
		}
	}
}
