package faulttest

import (
	"errors"
	"slices"
	"testing"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cmd/hawser/internal/api"
	"github.com/hawserfs/hawser/internal/testutil/testtier"
)

// TestUpgradeDropsTraces checks that a volume keeps its traces, and refuses old_versions, for as long as nodes of
// the previous release may run. A new cluster's volume never has traces.
func TestUpgradeDropsTraces(t *testing.T) {
	for name, level := range map[string]cluster.Level{"upgraded": cluster.Level11, "new": cluster.Level12} {
		scenario(t, name, testtier.Seed(t), func(c *testCluster) {
			c.level = level
			founder := c.found(3)
			hasTraces := func(m *machine) bool { return m.node.Member().Volumes()[0].View().HasTraces() }
			share := func() error {
				return errOf(founder.node.Backend().SetClass(c.ctx(), api.Class{Path: "/main", OldVersions: "shared"}))
			}
			c.awaitVoters()
			if got := hasTraces(founder); got != (level == cluster.Level11) {
				c.fail("at level %d, the volume has traces: %v", level, got)
			}
			if level == cluster.Level11 {
				if err := share(); !errors.Is(err, cluster.EINVAL) {
					c.fail("before the upgrade is finished, old_versions has the result %v", err)
				}
				c.retry("upgrade finish", func() error { return errOf(founder.node.Backend().FinishUpgrade(c.ctx())) })
			}
			c.retry("class set", share)
			c.await(func() string {
				if slices.ContainsFunc(c.machines, hasTraces) {
					return "the volume still has traces"
				}
				return ""
			})
			c.serve(founder)
		})
	}
}
