package faulttest

import (
	"context"
	"net"
	"net/netip"
	"testing"
	"time"

	"github.com/hawserfs/hawser/internal/problem"
	"github.com/hawserfs/hawser/internal/testutil/memnet"
	"github.com/hawserfs/hawser/internal/wait"
)

// A clientSide implements node.ClientSide. It has a host of its own, because a firewall or a delay
// between two nodes concerns only their peer ports.
type clientSide struct {
	lan  *memnet.LAN
	node netip.Addr
	host *memnet.Host
}

func (m *machine) newClientSide() clientSide {
	addr := m.addr.As4()
	addr[2]++
	return clientSide{m.c.lan, m.addr, m.c.lan.Boot(netip.AddrFrom4(addr))}
}

// passes reports whether packets pass the switch ports of both machines, which they do not if either has lost the clients.
func (s clientSide) passes(remote netip.Addr) bool {
	to, passes := s.lan.Owner(remote)
	for _, link := range [][2]netip.Addr{{s.node, clientAddr}, {to, clientAddr}, {s.node, to}, {to, s.node}} {
		passes = passes && s.lan.Link(link[0], link[1]) != memnet.Lose
	}
	return passes
}

func (s clientSide) Probe(ctx context.Context, local, remote netip.AddrPort) (bool, error) {
	from, _ := s.lan.Owner(local.Addr())
	answered := from == s.node && s.passes(remote.Addr()) && !s.lan.Filters(from, remote)
	if !answered {
		wait.Sleep(ctx, 500*time.Millisecond)
	}
	return answered, ctx.Err()
}

func (s clientSide) Neighbour(ctx context.Context, _ string, host netip.Addr) (bool, error) {
	answered := s.passes(host)
	if !answered {
		wait.Sleep(ctx, 400*time.Millisecond)
	}
	return answered, ctx.Err()
}

func (s clientSide) Dial(ctx context.Context, _ netip.Addr, remote netip.AddrPort) (net.Conn, error) {
	if !s.passes(remote.Addr()) {
		<-ctx.Done()
		return nil, ctx.Err()
	}
	return s.host.Dial(ctx, remote.String())
}

// TestAllLoseClients takes the clients' network from every node, and returns it to one after the
// other. No address may move, and every node must report the loss.
func TestAllLoseClients(t *testing.T) {
	single(t, func(c *testCluster) {
		c.form(3)
		before := c.epochs()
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
		if c.epochs() != before {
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
