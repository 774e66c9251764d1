package faulttest

import (
	"slices"
	"testing"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/internal/testutil/testtier"
)

// TestUpgradeBeginsTraces has a volume of the previous release, whose nodes cannot keep traces of the files in
// snapshots. The volume must keep them once the upgrade is finished. A new cluster's volume keeps them at once.
func TestUpgradeBeginsTraces(t *testing.T) {
	for name, level := range map[string]cluster.Level{"upgraded": cluster.Level10, "new": cluster.Level11} {
		scenario(t, name, testtier.Seed(t), func(c *testCluster) {
			c.level = level
			founder := c.found(3)
			tracing := func(m *machine) bool { return m.node.Member().Volumes()[0].View().Tracing() }
			c.awaitVoters()
			if got := slices.ContainsFunc(c.machines, tracing); got != (level == cluster.Level11) {
				c.fail("at level %d, the volume keeps traces: %v", level, got)
			}
			if level == cluster.Level10 {
				c.retry("upgrade finish", func() error { return errOf(founder.node.Backend().FinishUpgrade(c.ctx())) })
			}
			c.await(func() string {
				if !tracing(founder) {
					return "the volume keeps no traces"
				}
				return ""
			})
			c.serve(founder)
		})
	}
}
