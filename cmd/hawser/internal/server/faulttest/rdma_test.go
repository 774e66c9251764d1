package faulttest

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/hawserfs/hawser/cmd/hawser/internal/api"
	"github.com/hawserfs/hawser/conf"
	"github.com/hawserfs/hawser/internal/problem"
)

// awaitAddressesOn waits until only the given machines hold floating addresses.
func (c *testCluster) awaitAddressesOn(these ...*machine) {
	c.t.Helper()
	c.await(func() string {
		for _, addr := range c.floating {
			if m := c.holder(addr); !slices.Contains(these, m) {
				return fmt.Sprintf("address %s is on %v, and not on one of %v", addr, m, these)
			}
		}
		return ""
	})
}

// awaitReported waits until every running node reports a kind of problem, or none does.
func (c *testCluster) awaitReported(kind problem.Kind, want bool) {
	c.t.Helper()
	c.await(func() string {
		for _, m := range c.running() {
			if s := m.node.Backend().LocalStatus().Cluster; s.Details.Has(kind) != want {
				return fmt.Sprintf("%s reports %q, and %s should be %v", m, s.Problems, kind, want)
			}
		}
		return ""
	})
}

func TestAddressesFollowRDMA(t *testing.T) {
	single(t, func(c *testCluster) {
		c.tune = func(cfg *conf.Config) { cfg.Listen.RDMA = []string{"0.0.0.0:20049"} }
		c.form(3)
		nodes := c.arrange(false)
		leader, second, third := nodes[0], nodes[1], nodes[2]
		admin := leader.node.Backend()

		c.note("the port of %s fails", second)
		second.rdma.SetFault(errors.New("no active port"))
		c.awaitReported(problem.RDMAUnavailable, true)
		c.awaitAddressesOn(leader, third)
		c.awaitReported(problem.AddressWithoutRDMA, false)
		if err := admin.MoveAddress(c.ctx(), api.AddressRequest{Address: c.floating[0].String(), Node: string(second.name)}); !strings.Contains(fmt.Sprint(err), "RDMA") {
			c.fail("a move to %s: %v", second, err)
		}
		if plan, err := admin.SpreadAddresses(c.ctx(), api.SpreadRequest{DryRun: true}); err != nil || len(plan.Skipped) != 1 || plan.Skipped[0] != second.name {
			c.fail("rebalance plans %+v, %v", plan, err)
		}

		// The leader remains as the only node with listen.rdma.
		for _, m := range []*machine{third, second} {
			m.stop()
			c.awaitAddressesOn(leader)
			m.conf.Listen.RDMA = nil
			m.start()
			c.await(func() string {
				if !m.node.Member().Status().Nodes[slices.Index(c.machines, m)].FrontEnd {
					return fmt.Sprintf("%s has no front-end", m)
				}
				return c.missingVoters()
			})
		}
		c.awaitWell()
		if stop, err := admin.SafeToStop(c.ctx(), string(leader.name)); err != nil || !strings.Contains(fmt.Sprint(stop.Reasons), "over RDMA") {
			c.fail("safe-to-stop says %q, %v", stop.Reasons, err)
		}

		leader.kill()
		c.awaitAddressesOn(second, third)
		c.awaitReported(problem.AddressWithoutRDMA, true)
		leader.start()
		c.await(func() string {
			_, err := second.node.Backend().SpreadAddresses(c.ctx(), api.SpreadRequest{})
			if err != nil || c.holder(c.floating[0]) != leader {
				return fmt.Sprintf("rebalance does not return the addresses: %v", err)
			}
			return ""
		})
	})
}
