package faulttest

import (
	"fmt"
	"slices"
	"syscall"
	"testing"
	"time"

	"github.com/hawserfs/hawser/internal/problem"
	"github.com/hawserfs/hawser/internal/testutil/testtier"
)

// With three copies on three stores, one full store makes every write fail.
func TestOneFullStoreIsCritical(t *testing.T) {
	scenario(t, "three-nodes", testtier.Seed(t), func(c *testCluster) {
		c.form(3)
		c.pick(c.machines).breakStore(syscall.ENOSPC)
		c.awaitNoSpace()
	})
}

// With one of four stores full and one down, writes depend on both of the others.
func TestFullStoreDuringOutage(t *testing.T) {
	scenario(t, "four-nodes", testtier.Seed(t), func(c *testCluster) {
		c.form(4)
		spare := slices.IndexFunc(c.machines, func(m *machine) bool { return !slices.Contains(c.voters[0], m.name) })
		voters := c.except(c.machines[spare])
		full, needed := voters[0], voters[1]
		full.breakStore(syscall.ENOSPC)
		c.machines[spare].stop()
		c.watch(time.Now(), time.Second, c.floatingClients(), "two stores have space")

		approvedBy := c.askSafeToStop()
		if asked := approvedBy[needed]; asked != nil {
			c.fail("safe-to-stop on %s approves %s, which has one of the last two stores with space", asked, needed)
		}
		if approvedBy[full] == nil {
			c.fail("safe-to-stop does not approve %s, whose store is full", full)
		}
		needed.stop()
		c.awaitNoSpace()
	})
}

// awaitNoSpace waits until every running node reports that writes fail for lack of space.
func (c *testCluster) awaitNoSpace() {
	c.t.Helper()
	c.await(func() string {
		for _, m := range c.running() {
			if r := m.health(); r.Status != problem.Critical || !r.Details.Has(problem.NoSpace) {
				return fmt.Sprintf("%s reports %s: %q", m, r.Status, r.Problems)
			}
		}
		return ""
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
