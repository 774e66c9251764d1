package member

import (
	"net/netip"
	"slices"
	"testing"
	"time"

	"github.com/hawserfs/hawser/cluster"
)

// over returns the process of a node that a node knows to have ended.
func (n *testNode) over(of cluster.NodeID) string {
	n.leader.mu.Lock()
	defer n.leader.mu.Unlock()
	if w := n.leader.watcher.nodes[of]; w != nil {
		return w.over
	}
	return ""
}

// leads returns the term in which a node leads group 0, 0 if it does not.
func (n *testNode) leads() uint64 {
	zero, err := n.groups.group0()
	if err != nil || !zero.group.IsLeader() {
		return 0
	}
	return zero.group.Stats().Term
}

// TestObituary: a node's address is taken over when the leader of group 0 is told
// that its process has ended, and not when an earlier one has. Here the process
// lives, so that nothing else takes it.
func TestObituary(t *testing.T) { simulate(t, testObituary) }

func testObituary(t *testing.T) {
	nodes := votingCluster(t, 3, oneCopy)
	for _, n := range nodes {
		defer n.stop(t)
		defer attach(t, n).detach()
	}
	ctx := within(t, 2*time.Minute)
	i, err := nodes[0].AddAddress(ctx, "10.0.0.50/24", "", "")
	if err != nil {
		t.Fatal(err)
	}
	leader := leader0(t, nodes)
	term := leader.leads()
	n := nodes[0]
	if n == leader {
		n = nodes[1]
	}
	eventually(t, "a follower serves the address", func() bool {
		now := leader.identity(t, i.ID)
		if now.Node != n.Self() {
			_ = leader.Handover(ctx, i.ID, n.Self()) // it may be on its way elsewhere
			return false
		}
		return now.Serving
	})
	earlier := n.Obituary()
	earlier.Process = "earlier"
	if err := earlier.send(ctx, testNetwork); err != nil {
		t.Fatal(err)
	}
	if got := leader.over(n.Self()); got != "" {
		t.Errorf("the leader was told of an earlier process, and takes %q for ended", got)
	}
	older, newest := netip.MustParseAddrPort("10.0.0.101:700"), netip.MustParseAddrPort("10.0.0.102:800")
	n.SetEpochConns(n.identity(t, i.ID), []netip.AddrPort{older})
	eventually(t, "the leader knows the older connection", func() bool { return len(leader.Conns(i.ID)) == 1 })
	o := n.Obituary()
	o.AddConn(netip.MustParseAddr("::ffff:10.0.0.50"), newest)
	o.AddConn(netip.MustParseAddr("10.0.0.51"), netip.MustParseAddrPort("10.0.0.103:900"))
	if err := o.send(ctx, testNetwork); err != nil {
		t.Fatal(err)
	}
	if got, want := leader.Conns(i.ID), []netip.AddrPort{older, newest}; !slices.Equal(got, want) {
		t.Errorf("the leader knows the connections %v, want %v", got, want)
	}
	eventually(t, "another one serves the address", func() bool {
		now := leader.identity(t, i.ID)
		return now.Serving && now.Node != n.Self()
	})
	if got := leader.leads(); got != term {
		t.Errorf("the leader is in term %d, want %d", got, term)
	}
}

// TestLeadersObituary: the next leader believes it of the last one.
func TestLeadersObituary(t *testing.T) { simulate(t, testLeadersObituary) }

func testLeadersObituary(t *testing.T) {
	nodes := votingCluster(t, 3, oneCopy)
	dead := leader0(t, nodes)
	o := dead.Obituary()
	eventually(t, "both followers have confirmed the leader", func() bool {
		for _, n := range nodes {
			n.leader.confirmed.mu.Lock()
			last := n.leader.confirmed.last.process
			n.leader.confirmed.mu.Unlock()
			if last != o.Process {
				return false
			}
		}
		return true
	})
	dead.cut(t)
	if err := o.send(within(t, 60*time.Second), testNetwork); err != nil {
		t.Fatal(err)
	}
	known := false
	for _, n := range nodes {
		known = known || n != dead && n.over(dead.Self()) == o.Process
	}
	if !known {
		t.Error("no node accepted the process-exit notice of the previous leader")
	}
}
