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

// Repair waits for a store that is down to return. Meanwhile it must not claim that nothing is missing.
func TestRepairStatusShowsMissingCopies(t *testing.T) {
	scenario(t, "three-nodes", testtier.Seed(t), func(c *testCluster) {
		c.form(3)
		order := c.arrange(false)
		order[2].stop()
		c.await(func() string {
			if list, err := order[0].node.Backend().RepairStatus(c.ctx()); err != nil || len(list[0].Lacking) == 0 {
				return fmt.Sprintf("repair status is %+v, %v", list, err)
			}
			return ""
		})
	})
}
