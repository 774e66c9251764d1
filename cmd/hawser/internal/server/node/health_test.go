package node

import (
	"slices"
	"testing"

	"github.com/hawserfs/hawser/cmd/hawser/internal/observe/health"
	"github.com/hawserfs/hawser/internal/problem"
)

func TestBlockedWritesAreCritical(t *testing.T) {
	t.Parallel()
	x, n := twoNodes(t)
	eventually(t, "health is OK", func() bool {
		st, err := n.Status(t.Context())
		return err == nil && health.Assess(st).Status == problem.OK
	})
	x.nodes[1].stop()
	eventually(t, "blocked writes are the only outage", func() bool {
		st, err := n.Status(t.Context())
		return err == nil && slices.Equal(health.Assess(st).Critical, []string{"writes to volume main are blocked"})
	})
}
