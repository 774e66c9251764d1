package faulttest

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/hawserfs/hawser/cluster/fsm/volume"
	"github.com/hawserfs/hawser/cmd/hawser/internal/api"
	"github.com/hawserfs/hawser/internal/problem"
	"github.com/hawserfs/hawser/internal/testutil/memnet"
	"github.com/hawserfs/hawser/internal/testutil/testtier"
	"github.com/hawserfs/hawser/nfsd/proto"
)

// With three copies on three stores, one full store makes every write fail.
func TestOneFullStoreIsCritical(t *testing.T) {
	scenario(t, "three-nodes", testtier.Seed(t), func(c *testCluster) {
		c.form(3)
		c.pick(c.machines).breakStore(syscall.ENOSPC)
		c.awaitProblem(problem.NoSpace)
	})
}

// A full store that the writers cannot reach counts as down, so two copies are enough.
func TestFullStoreOutOfReach(t *testing.T) {
	for _, fault := range testtier.Slice(t, 1, linkFaults) {
		onEachRole(t, fault.String(), func(c *testCluster, m *machine) {
			m.breakStore(syscall.ENOSPC)
			c.run(2 * time.Second)
			for _, from := range c.except(m) {
				c.setLink(from, m, fault)
			}
			c.observe(watchFor)
		})
	}
}

// A sick node steps aside even if it hears of one healthy node only through the other.
func TestSickNodeWithBrokenLinkStepsAside(t *testing.T) {
	single(t, func(c *testCluster) {
		c.form(3)
		order := c.arrange(false)
		order[0].breakStore(syscall.ENOSPC)
		c.setLink(order[1], order[0], memnet.Lose)
		c.run(4 * time.Second)
		order[0].breakData(syscall.ENOSPC)
		c.observe(watchFor)
	})
}

// The full store of a sick node must not come back into use between that node's last heartbeat
// and the moment when it is declared down.
func TestSickNodeWithFullStoreDies(t *testing.T) {
	single(t, func(c *testCluster) {
		c.form(3)
		m := c.arrange(false)[2]
		m.breakStore(syscall.ENOSPC)
		m.breakData(syscall.ENOSPC)
		c.observe(0)
		m.kill()
		for range 60 {
			time.Sleep(100 * time.Millisecond)
			for _, k := range c.floatingClients() {
				if p := k.progress(); errors.Is(p.err, proto.ErrNospc) && p.waiting() > 0 {
					c.fail("%s gets ENOSPC: %s", k, p)
				}
			}
		}
	})
}

// Files that are removed after a crash keep their space. That matters when space is short.
func TestSpaceHeldAfterCrash(t *testing.T) {
	single(t, func(c *testCluster) {
		c.form(3)
		m := c.pick(c.machines)
		m.kill()
		m.start()
		c.awaitWell()
		m.breakStore(syscall.ENOSPC)
		c.awaitProblem(problem.SpaceHeld)
		time.Sleep(time.Duration(volume.HoldTime))
		if m.health().Details.Has(problem.SpaceHeld) {
			c.fail("%s reports that space is held after the hold has ended", m)
		}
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
		c.awaitProblem(problem.WritesBlocked)
		c.run(5 * time.Second)
		for _, m := range c.load.clients {
			if p := m.progress(); errors.Is(p.err, proto.ErrNospc) {
				c.fail("%s gets ENOSPC, although the stores that are down have space: %s", m, p)
			}
		}
	})
}

// awaitProblem waits until every running node is critical and reports a kind of problem.
func (c *testCluster) awaitProblem(kind problem.Kind) {
	c.t.Helper()
	c.await(func() string {
		for _, m := range c.running() {
			if r := m.health(); r.Status != problem.Critical || !r.Details.Has(kind) {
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

// TestFullClusterNamesPause checks that health names the pause that keeps the trash from making room.
func TestFullClusterNamesPause(t *testing.T) {
	single(t, func(c *testCluster) {
		c.form(3)
		m := c.machines[0]
		c.must(m.node.Backend().SetClusterPause(c.ctx(), api.ClusterPause{Paused: true}))
		m.breakStore(syscall.ENOSPC)
		c.awaitProblem(problem.NoSpace)
		if problems := fmt.Sprint(m.health().Problems); !strings.Contains(problems, "trash of automatic deletions is not freed") {
			c.fail("health reports %s", problems)
		}
		m.breakStore(0)
		c.retry("deletions resume", func() error { return m.node.Backend().SetClusterPause(c.ctx(), api.ClusterPause{}) })
	})
}
