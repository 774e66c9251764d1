package member

import (
	"bytes"
	"fmt"
	"net/netip"
	"os"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm/registry"
	"github.com/hawserfs/hawser/internal/clientnet"
	"github.com/hawserfs/hawser/internal/problem"
	"github.com/hawserfs/hawser/internal/testutil/testtier"
)

// withCable gives each node a client interface, which has no carrier on the node that unplugged names.
func withCable(unplugged *atomic.Value) func(*Config) {
	return func(c *Config) {
		self := c.Self
		c.ClientNetwork = &clientnet.Machine{
			Heard: func(_, _ netip.Addr) time.Time { return time.Time{} },
			Link: func(netip.Prefix) (clientnet.Link, error) {
				if unplugged.Load() == self {
					return clientnet.Link{Name: "eth0", Fault: "eth0 has no carrier"}, nil
				}
				return clientnet.Link{Name: "eth0"}, nil
			},
		}
	}
}

// TestPortsUncheckedWithoutAddress forms a cluster without a floating address. Each node must say that its NFS port is
// not checked, without making that a problem, until an address is added. A single node must say nothing.
func TestPortsUncheckedWithoutAddress(t *testing.T) {
	says := func(n *testNode) bool {
		return strings.Contains(strings.Join(n.UncheckedAddresses(), "\n"), "its pool has no floating address")
	}
	t.Run("single", simulated(func(t *testing.T) {
		if n := votingCluster(t, 1, oneCopy, withCable(new(atomic.Value)))[0]; says(n) {
			t.Errorf("a single node reports %q", n.UncheckedAddresses())
		}
	}))
	t.Run("three", simulated(func(t *testing.T) {
		nodes := votingCluster(t, 3, oneCopy, withCable(new(atomic.Value)))
		for _, n := range nodes {
			attach(t, n)
			eventually(t, "the node says that the check is off", func() bool { return says(n) })
		}
		eventually(t, "all is well", func() bool { return allWell(nodes) })
		_, err := nodes[0].AddAddress(within(t, time.Minute), "10.0.0.50/24", "", "")
		succeed(t, err)
		for _, n := range nodes {
			eventually(t, "the node no longer misses an address", func() bool { return !says(n) })
		}
	}))
}

// TestAddressLeavesUnpluggedNode unplugs the home of an address. The address must leave, by force if the
// handoff fails. Every node must name the cause, and none may count on that node or move the address back.
func TestAddressLeavesUnpluggedNode(t *testing.T) {
	testtier.Slow(t)
	for name, refuses := range map[string]bool{"handoff": false, "force": true} {
		t.Run(name, simulated(func(t *testing.T) {
			var unplugged atomic.Value
			nodes := votingCluster(t, 3, oneCopy, withCable(&unplugged), func(c *Config) { c.Failback = true })
			ctx := within(t, 5*time.Minute)
			for _, n := range nodes {
				attach(t, n).refuse.Store(refuses && n.Self() == "n2")
			}
			i, err := nodes[0].AddAddress(ctx, "10.0.0.50/24", "", "n2")
			succeed(t, err)
			eventually(t, "the address is served", func() bool { return nodes[0].identity(t, i.ID).Serving })
			unplugged.Store(cluster.NodeID("n2"))
			eventually(t, "the address leaves", func() bool { return nodes[0].identity(t, i.ID).Node != "n2" })
			moved := nodes[0].identity(t, i.ID)
			time.Sleep(steadyAfter + 5*time.Second)
			for _, n := range nodes {
				s := n.Status()
				named := strings.Contains(strings.Join(s.Problems, "\n"), "node n2 has lost the clients' network of 10.0.0.50/24: eth0 has no carrier")
				if !named || s.Details.Has(problem.AddressOffNetwork) || s.Nodes[1].FrontEnd {
					t.Errorf("%s reports %q, and sees n2 as %+v", n.Self(), s.Problems, s.Nodes[1])
				}
			}
			if err := nodes[2].MoveAddress(ctx, "10.0.0.50", "n2"); err == nil || nodes[0].identity(t, i.ID).Epoch != moved.Epoch {
				t.Errorf("the address has moved again: %v", err)
			}
			unplugged.Store(cluster.NodeID(""))
			time.Sleep(steadyAfter)
			if nodes[0].identity(t, i.ID).Epoch != moved.Epoch {
				t.Error("the address has returned before its home was steady")
			}
			eventually(t, "the address returns", func() bool { return nodes[0].identity(t, i.ID).Node == "n2" })
		}))
	}
}

// TestUnusableAddressMovesOnce plans the moves of an address that fails on its node, n1. It must go to a node on which no
// address has failed, and must stay if it has failed elsewhere too, if there is no such node, or if n1 runs release 0.4.
func TestUnusableAddressMovesOnce(t *testing.T) {
	network := netip.MustParsePrefix("10.0.0.50/24")
	own, another := []netip.Addr{network.Addr()}, []netip.Addr{network.Addr().Next()}
	unusable := clientnet.Status{Silent: own, Unusable: map[netip.Addr]string{own[0]: "no answer"}, Failed: own}
	for name, c := range map[string]struct {
		nodes []clientnet.Status
		want  cluster.NodeID
	}{
		"first failure":    {[]clientnet.Status{unusable, {}, {}}, "n2"},
		"n2 is blamed too": {[]clientnet.Status{unusable, {Failed: another}, {}}, "n3"},
		"second failure":   {[]clientnet.Status{unusable, {Failed: own}, {}}, ""},
		"no better node":   {[]clientnet.Status{unusable, {Failed: another}}, ""},
		"release 0.4":      {[]clientnet.Status{{Silent: own}, {}, {}}, ""},
	} {
		var places []place
		for i, s := range c.nodes {
			places = append(places, place{id: cluster.NodeID(fmt.Sprint("n", i+1)), ready: true, clients: clientnet.Report{network: s}})
		}
		var got cluster.NodeID
		for _, m := range planIdentities([]registry.Identity{{ID: 1, Addr: network, Node: "n1"}}, preferUsable(places), false) {
			got = m.to
		}
		if got != c.want {
			t.Errorf("%s: the address moves to %q, want %q", name, got, c.want)
		}
	}
}

// TestGoldenFailoverCalls compares the messages about the clients' network and a disarmed leader with the golden set.
func TestGoldenFailoverCalls(t *testing.T) {
	golden, err := os.ReadFile("../../testdata/golden/v7/failover-calls.jsonl")
	succeed(t, err)
	lines, network := bytes.Split(golden, []byte("\n")), netip.MustParsePrefix("10.0.0.50/24")
	lost := clientnet.Report{network: {State: clientnet.Down, Cause: "no carrier"}}
	silent := clientnet.Report{network: {Silent: []netip.Addr{network.Addr()}}}
	checkGoldenCall(t, lines[0], request{Witness: &clientnet.Question{Network: network}})
	checkGoldenCall(t, lines[1], reply{Witness: clientnet.Answer{At: netip.MustParseAddrPort("10.0.0.2:2049"), Linked: true}})
	checkGoldenCall(t, lines[2], request{Heartbeat: &heartbeat{Node: "n1", Clients: lost}})
	view := table{Clients: map[cluster.NodeID]clientnet.Report{"n1": silent}, Disarmed: &disarmed{Leader: "n2", Cause: "refused"}}
	checkGoldenCall(t, lines[3], reply{Table: &view})
	checkGoldenCall(t, lines[4], request{Witness: &clientnet.Question{Network: network, Probe: netip.MustParseAddrPort("10.0.0.50:2049")}})
	checkGoldenCall(t, lines[5], reply{Witness: clientnet.Answer{Probed: clientnet.Unanswered}})
}

// TestGoldenAddressCalls compares the messages about a witness's NFS calls with the golden set.
func TestGoldenAddressCalls(t *testing.T) {
	golden, err := os.ReadFile("../../testdata/golden/v8/address-calls.jsonl")
	succeed(t, err)
	lines, network := bytes.Split(golden, []byte("\n")), netip.MustParsePrefix("10.0.0.50/24")
	failed := []netip.Addr{network.Addr()}
	closed := clientnet.Report{network: {State: clientnet.Lost, Cause: "no answer", Closed: true}}
	unusable := clientnet.Report{network: {Silent: failed, Unusable: map[netip.Addr]string{network.Addr(): "no answer"}, Failed: failed}}
	question := clientnet.Question{Network: network, Probe: netip.MustParseAddrPort("10.0.0.50:2049"), Name: "NAME"}
	checkGoldenCall(t, lines[0], request{Witness: &question})
	checkGoldenCall(t, lines[1], reply{Witness: clientnet.Answer{Probed: clientnet.Stranger}})
	checkGoldenCall(t, lines[2], request{Heartbeat: &heartbeat{Node: "n1", Clients: closed}})
	checkGoldenCall(t, lines[3], request{Heartbeat: &heartbeat{Node: "n1", Clients: unusable}})
}
