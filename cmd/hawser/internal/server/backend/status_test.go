package backend

import (
	"slices"
	"testing"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cmd/hawser/internal/api"
	"github.com/hawserfs/hawser/internal/problem"
)

// TestMissingVotersDuringUpgrade checks that a lack of voters is only a risk until the upgrade is finished.
func TestMissingVotersDuringUpgrade(t *testing.T) {
	for level, want := range map[cluster.Level]struct{ problems, risks []string }{
		cluster.Level9:  {problems: []string{"down"}, risks: []string{"zero", "one"}},
		cluster.Level10: {problems: []string{"zero", "down", "one"}},
	} {
		var s api.Status
		s.Cluster.Report(problem.VotersMissing.New("0", "zero"), problem.NodeDown.New("n1", "down"), problem.VotersMissing.New("1", "one"))
		excuseMissingVoters(&s, level)
		if !slices.Equal(s.Cluster.Problems, want.problems) || !slices.Equal(s.Cluster.Details.Texts(), want.problems) {
			t.Errorf("level %d: got the problems %q and %v, want %q", level, s.Cluster.Problems, s.Cluster.Details, want.problems)
		}
		if !slices.Equal(s.Risks, want.risks) {
			t.Errorf("level %d: got the risks %q, want %q", level, s.Risks, want.risks)
		}
	}
}
