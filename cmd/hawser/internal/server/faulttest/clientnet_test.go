package faulttest

import (
	"context"
	"net/netip"
	"testing"
	"time"

	"github.com/hawserfs/hawser/internal/problem"
	"github.com/hawserfs/hawser/internal/testutil/memnet"
	"github.com/hawserfs/hawser/internal/wait"
)

// probeNode implements node.Host.ProbeNode. A probe passes the switch ports of both nodes on the
// clients' network, so it fails if either has lost the clients.
func (m *machine) probeNode(ctx context.Context, local, remote netip.AddrPort) (bool, error) {
	lan := m.c.lan
	from, _ := lan.Owner(local.Addr())
	to, exists := lan.Owner(remote.Addr())
	answered := exists && from == m.addr
	for _, link := range [][2]netip.Addr{{from, clientAddr}, {to, clientAddr}, {from, to}, {to, from}} {
		answered = answered && lan.Link(link[0], link[1]) != memnet.Lose
	}
	if !answered {
		wait.Sleep(ctx, 500*time.Millisecond)
	}
	return answered, ctx.Err()
}

// TestAllLoseClients takes the clients' network from every node, and returns it to one after the
// other. No address may move, and every node must report the loss.
func TestAllLoseClients(t *testing.T) {
	single(t, func(c *testCluster) {
		c.form(3)
		epochs := func() (sum uint32) {
			for _, i := range c.machines[0].node.Member().Status().Identities {
				sum += i.Epoch
			}
			return sum
		}
		before := epochs()
		for _, m := range c.machines {
			m.setClientLink(memnet.Lose)
		}
		c.observe(watchFor)
		c.awaitReported(problem.AddressOffNetwork, true)
		for _, m := range c.machines {
			m.setClientLink(memnet.Working)
			c.run(500 * time.Millisecond)
		}
		c.observe(watchFor)
		if epochs() != before {
			c.fail("an address has moved")
		}
	})
}

// TestTwoLoseClients leaves one node on the clients' network, so that only its clients can prove
// it. It must get all addresses, and safe-to-stop must not approve it.
func TestTwoLoseClients(t *testing.T) {
	onEachRole(t, "three", func(c *testCluster, last *machine) {
		for _, m := range c.except(last) {
			m.setClientLink(memnet.Lose)
		}
		c.observe(watchFor)
		c.stopIfSafe()
	})
}
