package faulttest

import (
	"context"
	"net/netip"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cmd/hawser/internal/api"
	"github.com/hawserfs/hawser/conf"
	"github.com/hawserfs/hawser/internal/problem"
	"github.com/hawserfs/hawser/internal/testutil/memnet"
	"github.com/hawserfs/hawser/internal/testutil/testtier"
	"github.com/hawserfs/hawser/internal/wait"
)

// noticeWithin is how long it may take until an address that new clients cannot use has moved.
const noticeWithin = 30 * time.Second

// intruderAddr is the address of a machine that is no node, and takes floating addresses.
var intruderAddr = netip.MustParseAddr("10.0.0.201")

// filterPort makes the firewall of a machine drop new connections to its NFS port, and gives the cluster time to notice.
func (m *machine) filterPort() {
	m.c.note("the NFS port of %s is filtered", m)
	m.c.lan.Filter(m.addr, nfsPort, func(netip.Addr) bool { return true })
	m.c.run(noticeWithin)
}

// loseAddress lets another machine announce a floating address of this one once, and gives the cluster time to notice.
func (m *machine) loseAddress() {
	c := m.c
	i := slices.IndexFunc(c.floating, func(addr netip.Addr) bool { return c.holder(addr) == m })
	if i >= 0 {
		c.take(c.floating[i])
		c.run(noticeWithin)
	}
}

// take gives a floating address to the intruder, which announces it.
func (c *testCluster) take(addr netip.Addr) {
	c.note("another machine takes %s", addr)
	if c.intruder == nil {
		c.intruder = c.lan.Boot(intruderAddr)
	}
	c.intruder.AddAddress(netip.PrefixFrom(addr, 24), 24*time.Hour)
	c.intruder.Announce(addr)
}

// endAddressFaults opens the filtered ports and removes the intruder. The nodes' announcements stand for the next ARP requests.
func (c *testCluster) endAddressFaults() {
	for _, m := range c.machines {
		c.lan.Filter(m.addr, nfsPort, nil)
	}
	if c.intruder == nil {
		return
	}
	c.intruder.PowerOff()
	c.intruder = nil
	for _, m := range c.running() {
		for p := range m.host.Addresses() {
			m.host.Announce(p.Addr())
		}
	}
}

// epochs returns a number that grows by one with each move of a floating address.
func (c *testCluster) epochs() (sum uint32) {
	for _, i := range c.running()[0].node.Member().Status().Identities {
		if i.Address != "" {
			sum += i.Epoch
		}
	}
	return sum
}

// checkReported checks that every running node has a severity, and a problem of a kind with some words.
func (c *testCluster) checkReported(severity problem.Severity, kind problem.Kind, words string) {
	c.t.Helper()
	matches := func(p problem.Problem) bool { return p.Kind == kind && strings.Contains(p.Text, words) }
	for _, m := range c.running() {
		if r := m.health(); r.Status != severity || !slices.ContainsFunc(r.Details, matches) {
			c.fail("%s is not %s with a problem %s that says %q", m, severity, kind, words)
		}
	}
}

// TestFilteredPort filters the NFS port of a node. That must be critical and move its address. No node may count on
// it, and a failover must not choose it. Once the port is open, it must take addresses again.
func TestFilteredPort(t *testing.T) {
	onEachRole(t, "one", func(c *testCluster, m *machine) {
		m.filterPort()
		c.checkReported(problem.Critical, problem.NFSPortClosed, "node "+string(m.name))
		stopped, last := c.except(m)[0], c.except(m)[1]
		if last.node.Member().Status().Nodes[slices.Index(c.machines, m)].FrontEnd {
			c.fail("%s counts on %s", last, m)
		}
		stopped.stop()
		c.observe(watchFor)
		for _, addr := range c.floating {
			if c.holder(addr) != last {
				c.fail("address %s is on %v", addr, c.holder(addr))
			}
		}
		c.heal()
		c.spreadAddresses()
	})
}

// TestTwoFilteredPorts leaves one node with an open port. It must get all addresses, and safe-to-stop must not approve it.
func TestTwoFilteredPorts(t *testing.T) {
	single(t, func(c *testCluster) {
		c.form(3)
		last := c.pick(c.machines)
		for _, m := range c.except(last) {
			m.filterPort()
		}
		c.observe(watchFor)
		if c.askSafeToStop()[last] != nil {
			c.fail("safe-to-stop approves %s", last)
		}
	})
}

// TestFirewallForClients lets only the clients reach the NFS ports. Nothing may move, and health must say that the check is
// off. A dead switch port must still move its address.
func TestFirewallForClients(t *testing.T) {
	single(t, func(c *testCluster) {
		c.form(3)
		before := c.epochs()
		for _, m := range c.machines {
			c.lan.Filter(m.addr, nfsPort, func(from netip.Addr) bool { return from != clientAddr })
		}
		c.observe(noticeWithin + watchFor)
		if c.epochs() != before {
			c.fail("an address has moved")
		}
		c.checkReported(problem.Warning, problem.AddressesUnchecked, "firewall")
		c.pick(c.machines).setClientLink(memnet.Lose)
		c.observe(watchFor)
	})
}

// TestAddressTaken lets another machine announce a floating address again and again. The address must move once,
// also with failback, and health must name the cause for as long as it lasts. No node may be excluded for it.
func TestAddressTaken(t *testing.T) {
	single(t, func(c *testCluster) {
		c.tune = func(cfg *conf.Config) { cfg.Addresses.Failback = "auto" }
		home := c.found(3)
		addr := netip.MustParseAddr("10.0.0.150") // no client uses it
		c.serve(home)
		c.must(home.node.Backend().AddAddress(c.ctx(), api.AddressRequest{Address: addr.String() + "/24", Home: string(home.name)}))
		c.run(5 * time.Second)
		before := c.epochs()
		c.take(addr)
		ctx, cancel := context.WithCancel(c.ctx())
		defer cancel()
		intruder := c.intruder
		c.background.Go(func() {
			for wait.Sleep(ctx, time.Second) {
				intruder.Announce(addr)
			}
		})
		c.run(2 * noticeWithin)
		for range 4 {
			c.checkReported(problem.Critical, problem.AddressUnusable, "another machine has probably taken the address")
			c.run(10 * time.Second)
		}
		if moves := c.epochs() - before; moves != 1 {
			c.fail("addresses have moved %d times", moves)
		}
		for _, node := range home.node.Member().Status().Nodes {
			if !node.FrontEnd {
				c.fail("node %s is excluded", node.ID)
			}
		}
	})
}

// TestFailbackSetting powers a node off under the clients. Whether it gets an address back must follow an explicit
// setting, and otherwise the level at which the cluster was created.
func TestFailbackSetting(t *testing.T) {
	unset := conf.Default().Addresses.Failback
	for _, x := range []struct {
		name, setting string
		level         cluster.Level
		returns       bool
	}{
		{name: "new", setting: unset, returns: true},
		{name: "new and manual", setting: "manual"},
		{name: "upgraded", setting: unset, level: cluster.Level9},
		{name: "upgraded and auto", setting: "auto", level: cluster.Level9, returns: true},
	} {
		scenario(t, x.name, testtier.Seed(t), func(c *testCluster) {
			c.level = x.level
			c.tune = func(cfg *conf.Config) { cfg.Addresses.Failback = x.setting }
			founder := c.found(3)
			if x.level != 0 {
				c.retry("upgrade finish", func() error { return errOf(founder.node.Backend().FinishUpgrade(c.ctx())) })
			}
			c.serve(founder)
			victim := c.pick(c.machines)
			victim.powerOff()
			c.run(5 * time.Second)
			victim.start()
			if x.returns {
				c.await(c.unevenAddresses)
				return
			}
			c.run(40 * time.Second)
			if slices.ContainsFunc(c.floating, func(a netip.Addr) bool { return c.holder(a) == victim }) {
				c.fail("%s has got an address back", victim)
			}
		})
	}
}
