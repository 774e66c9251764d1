package faulttest

import (
	"fmt"
	"syscall"
	"testing"

	"github.com/hawserfs/hawser/internal/problem"
	"github.com/hawserfs/hawser/internal/testutil/testtier"
)

// With three copies on three stores, one full store makes every write fail.
func TestOneFullStoreIsCritical(t *testing.T) {
	scenario(t, "three-nodes", testtier.Seed(t), func(c *testCluster) {
		c.form(3)
		c.pick(c.machines).breakStore(syscall.ENOSPC)
		c.await(func() string {
			for _, m := range c.machines {
				if r := m.health(); r.Status != problem.Critical || !r.Details.Has(problem.NoSpace) {
					return fmt.Sprintf("%s reports %s: %q", m, r.Status, r.Problems)
				}
			}
			return ""
		})
	})
}
