package member

import (
	"errors"
	"fmt"
	"net/netip"
	"testing"
	"time"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/internal/problem"
	"github.com/hawserfs/hawser/internal/testutil/memnet"
	"github.com/hawserfs/hawser/internal/testutil/testtier"
)

// The whole-node fault test covers every pattern of links. These are the rules that it does not reach.

// lanCluster starts three voters with the default timeouts.
func lanCluster(t *testing.T, changes ...func(*Config)) (nodes []*testNode, lan *memnet.LAN) {
	t.Helper()
	nodes, lan = formOnLAN(t, 3, changes...)
	awaitVoters(t, nodes...)
	return nodes, lan
}

// formOnLAN starts a cluster with the default timeouts.
func formOnLAN(t *testing.T, size int, changes ...func(*Config)) (nodes []*testNode, lan *memnet.LAN) {
	t.Helper()
	lan = memnet.NewLAN(1)
	for i := range size {
		ip := netip.AddrFrom4([4]byte{10, 0, 0, byte(i + 1)})
		testNetwork = lan.Boot(ip)
		n := startNode(t, cluster.NodeID(fmt.Sprint("n", i+1)), t.TempDir(), ip.String()+":7420", func(c *Config) {
			c.TakeoverAfter, c.DownAfter = 1500*time.Millisecond, 3*time.Second
			for _, change := range changes {
				change(c)
			}
		})
		nodes = append(nodes, n)
	}
	form(t, oneCopy, nodes...)
	return nodes, lan
}

// linkedCluster starts a lanCluster, and returns a function that makes one node drop another's connections.
func linkedCluster(t *testing.T) (nodes []*testNode, block func(from, to *testNode)) {
	t.Helper()
	nodes, lan := lanCluster(t)
	return nodes, func(from, to *testNode) { lan.SetLink(from.ip(), to.ip(), memnet.Drop) }
}

func TestBalancerRespectsLinks(t *testing.T) {
	testtier.FullOnly(t)
	simulate(t, func(t *testing.T) {
		nodes, block := linkedCluster(t)
		_, err := nodes[0].CreateVolume(within(t, time.Minute), "second", cluster.Class{Copies: 1})
		succeed(t, err)
		block(nodes[0], nodes[1])
		time.Sleep(10 * time.Second)
		before := nodes[2].Status().Groups
		time.Sleep(settleAfter + 3*balanceEvery)
		for i, g := range nodes[2].Status().Groups {
			if g.Leader != "n3" || g.Term != before[i].Term {
				t.Errorf("group %d went from %s in term %d to %s in term %d", g.ID, before[i].Leader, before[i].Term, g.Leader, g.Term)
			}
		}
	})
}

func TestAddressLeavesNodeThatCannotHandOff(t *testing.T) {
	simulate(t, func(t *testing.T) {
		nodes, block := linkedCluster(t)
		front := attach(t, nodes[1])
		ctx := within(t, 5*time.Minute)
		i, err := nodes[0].AddAddress(ctx, "10.0.0.50/24", "", "")
		succeed(t, err)
		eventually(t, "n2 serves the address", func() bool { return nodes[0].identity(t, i.ID).Serving })
		attach(t, nodes[0])
		attach(t, nodes[2])
		front.refuse.Store(true)

		block(nodes[1], nodes[2])
		began := time.Now()
		eventually(t, "the address is on n1", func() bool { return nodes[0].identity(t, i.ID).Node == "n1" })
		if took := time.Since(began); took > 10*time.Second {
			t.Errorf("the address moved after %v", took)
		}
		eventually(t, "n2 serves its own addresses again", nodes[1].Valid)
		for _, n := range nodes {
			if s := n.Status(); !s.Details.Has(problem.LinkBroken) {
				t.Errorf("%s reports %q", n.Self(), s.Problems)
			}
		}

		// No move is accepted that would be undone, and none waits for a quorum indefinitely.
		if err := nodes[0].MoveAddress(ctx, "10.0.0.50", "n3"); !errors.Is(err, cluster.EAGAIN) {
			t.Errorf("moving it to a node with a broken link: %v", err)
		}
		block(nodes[1], nodes[0])
		began = time.Now()
		if err := nodes[1].MoveAddress(ctx, "10.0.0.50", "n3"); !errors.Is(err, cluster.EAGAIN) || time.Since(began) > quorumWait {
			t.Errorf("moving it from a node that is cut off: %v after %v", err, time.Since(began))
		}
	})
}

// A leader that nobody can call must not take the addresses of the healthy nodes.
func TestUnreachableLeaderTakesNothing(t *testing.T) {
	simulate(t, func(t *testing.T) {
		nodes, block := linkedCluster(t)
		attach(t, nodes[1])
		i, err := nodes[0].AddAddress(within(t, time.Minute), "10.0.0.50/24", "", "")
		succeed(t, err)
		eventually(t, "n2 serves the address", func() bool { return nodes[1].identity(t, i.ID).Serving })
		i = nodes[1].identity(t, i.ID)
		attach(t, nodes[0])
		if leader := leader0(t, nodes); leader != nodes[0] {
			t.Fatalf("%s leads instead of the founder", leader.Self())
		}
		block(nodes[1], nodes[0])
		block(nodes[2], nodes[0])
		time.Sleep(10 * time.Second)
		if now := nodes[1].identity(t, i.ID); now.Epoch != i.Epoch || !nodes[1].Valid() {
			t.Errorf("the address went from %+v to %+v; n2 has its lease: %v", i, now, nodes[1].Valid())
		}
	})
}
