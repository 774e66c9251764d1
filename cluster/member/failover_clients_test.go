package member

import (
	"bytes"
	"net/netip"
	"os"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/internal/clientnet"
	"github.com/hawserfs/hawser/internal/problem"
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

// TestAddressLeavesUnpluggedNode unplugs the home of an address. The address must leave, by force if the
// handoff fails. Every node must name the cause, and none may count on that node or move the address back.
func TestAddressLeavesUnpluggedNode(t *testing.T) {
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
