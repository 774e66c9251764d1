package node

import (
	"net"
	"slices"
	"testing"

	"github.com/hawserfs/hawser/cmd/hawser/internal/observe/health"
	"github.com/hawserfs/hawser/conf"
	"github.com/hawserfs/hawser/internal/problem"
	"github.com/hawserfs/hawser/internal/testutil/testtier"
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

// TestConnectionLimitIsAProblem opens more connections to a node than it allows. Both nodes must report that.
func TestConnectionLimitIsAProblem(t *testing.T) {
	testtier.FullOnly(t)
	t.Parallel()
	const limit = 4
	x := startCluster(t, 2, func(_ int, c *conf.Config) { c.NFS.MaxConnections = limit })
	full := x.nodes[0]
	full.serving()
	for range limit + 1 {
		conn, err := net.Dial("tcp", full.conf.Listen.NFS[0])
		if err != nil {
			t.Fatal(err)
		}
		defer conn.Close()
	}
	for _, n := range x.nodes {
		n.awaitProblem("node " + full.conf.Node.Name + " refuses client connections: nfs.max_connections is 4")
	}
}
