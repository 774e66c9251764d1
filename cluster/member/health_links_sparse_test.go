package member

import (
	"context"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm/registry"
	"github.com/hawserfs/hawser/cluster/peer"
	"github.com/hawserfs/hawser/internal/problem"
	"github.com/hawserfs/hawser/internal/testutil/memnet"
	"github.com/hawserfs/hawser/internal/testutil/testtier"
)

// A sparseCluster is too large for a full mesh of probes. Its first three nodes vote.
type sparseCluster struct {
	t     *testing.T
	nodes []*testNode
	lan   *memnet.LAN
}

func (c *sparseCluster) within(limit time.Duration, what string, holds func() bool) {
	c.t.Helper()
	for end := time.Now().Add(limit); !holds(); time.Sleep(250 * time.Millisecond) {
		if time.Now().After(end) {
			c.t.Fatalf("%s: not within %v; n1 reports %q", what, limit, c.nodes[0].Status().Problems)
		}
	}
}

// outranked reports whether every node ranks exactly the given ones below n1.
func (c *sparseCluster) outranked(low ...*testNode) bool {
	for _, judge := range c.nodes {
		v := judge.links.view()
		for _, n := range c.nodes {
			if v.Rank(n.Self()) < v.Rank("n1") != slices.Contains(low, n) {
				return false
			}
		}
	}
	return true
}

func (n *testNode) probed() (count int) {
	n.links.mu.Lock()
	defer n.links.mu.Unlock()
	return len(n.links.peers)
}

func (n *testNode) probes(id cluster.NodeID) bool {
	n.links.mu.Lock()
	defer n.links.mu.Unlock()
	return n.links.peers[id] != nil
}

// connected reports whether a node has an open connection to another, which carries at least pings.
func (c *sparseCluster) connected(from, to *testNode) bool {
	var seen atomic.Bool
	c.lan.LoseMessages(func(m memnet.Message) bool {
		if m.Dialer.Addr() == from.ip() && m.Listener.Addr() == to.ip() {
			seen.Store(true)
		}
		return false
	})
	defer c.lan.LoseMessages(nil)
	time.Sleep(3 * time.Second)
	return seen.Load()
}

// unprobedBy returns a node that from does not probe now, and whose turn is far off.
func (c *sparseCluster) unprobedBy(from *testNode) *testNode {
	lm := from.links
	lm.mu.Lock()
	defer lm.mu.Unlock()
	members := lm.roster.members
	for back := 3; ; back++ {
		id := members[(slices.Index(members, from.Self())+lm.swept+len(members)-back)%len(members)]
		if lm.peers[id] == nil && id != from.Self() {
			return c.nodes[slices.IndexFunc(c.nodes, func(n *testNode) bool { return n.Self() == id })]
		}
	}
}

func (c *sparseCluster) set(from, to *testNode, f memnet.Fault) { c.lan.SetLink(from.ip(), to.ip(), f) }

func (c *sparseCluster) heal() {
	c.t.Helper()
	for _, a := range c.nodes {
		for _, b := range c.nodes {
			if c.lan.Link(a.ip(), b.ip()) != memnet.Working {
				c.set(a, b, memnet.Working)
			}
		}
	}
	c.within(15*time.Second, "all links work", func() bool {
		return !slices.ContainsFunc(c.nodes, func(n *testNode) bool { return !n.links.view().Intact() })
	})
}

// use sends a call of the given size, whose outcome does not matter.
func use(from, to *testNode, size int) {
	go func() {
		ctx, cancel := context.WithTimeout(context.Background(), 10*time.Second)
		defer cancel()
		_, _ = from.endpoint.Call(ctx, to.addr, peer.ServiceBlob, 0, nil, make([]byte, size))
	}()
}

// TestSparseProbes breaks links that nobody probes. A fault must be found as soon as the link is used,
// or else at its turn, and every node must report it and arrive at the same ranking.
func TestSparseProbes(t *testing.T) {
	testtier.FullOnly(t)
	simulate(t, func(t *testing.T) {
		nodes, lan := formOnLAN(t, meshNodes+4, func(c *Config) {
			if c.Self != "n1" && c.Self != "n2" && c.Self != "n3" {
				c.Roles = registry.RoleData
			}
		})
		c := &sparseCluster{t, nodes, lan}
		time.Sleep(10 * time.Second)
		if voter, other := nodes[1].probed(), nodes[9].probed(); voter != len(nodes)-1 || other > 3+2 {
			t.Fatalf("a voter probes %d nodes, and another node %d", voter, other)
		}

		caller := nodes[8]
		callee := c.unprobedBy(caller)
		use(caller, callee, 1)
		time.Sleep(unusedAfter + 3*time.Second)
		if c.connected(caller, callee) || !c.connected(caller, nodes[0]) {
			t.Error("an unused connection stays open, or there is none to the leader")
		}

		for i, fault := range []memnet.Fault{memnet.Drop, memnet.Refuse, memnet.Lose, memnet.LoseLarge} {
			from, kind := nodes[4+i], problem.LinkBroken
			if fault == memnet.LoseLarge {
				kind = problem.LinkNarrow
			}
			to := c.unprobedBy(from)
			c.set(from, to, fault)
			use(from, to, peer.FullSize)
			c.within(6*time.Second, fault.String()+" on a link in use", func() bool { return c.outranked(from, to) && allHave(nodes, kind) })
			c.heal()
		}

		from := nodes[9]
		to := c.unprobedBy(from)
		c.set(from, to, memnet.Drop)
		c.within(time.Duration(len(nodes)+3)*linkTurnEvery, "an idle link", func() bool { return c.outranked(from, to) })
		for range 5 {
			time.Sleep(time.Second)
			if !c.outranked(from, to) {
				t.Fatal("a broken link is forgotten")
			}
			if !to.probes(from.Self()) {
				t.Fatal("the other end of a broken link does not probe it")
			}
		}
		second := c.unprobedBy(from)
		c.set(from, second, memnet.Refuse)
		use(from, second, 1)
		c.within(6*time.Second, "a node with two broken links probes all", func() bool { return from.probed() == len(nodes)-1 })
		c.heal()

		victim := nodes[12]
		for _, voter := range nodes[:3] {
			c.set(victim, voter, memnet.Lose)
		}
		c.within(8*time.Second, "a node without the voters", func() bool { return c.outranked(victim) && allHave(nodes, problem.LinkBroken) })
		for _, n := range nodes {
			c.set(victim, n, memnet.Lose)
		}
		rest := slices.Delete(slices.Clone(nodes), 12, 13)
		c.within(15*time.Second, "a silent node", func() bool {
			return !slices.ContainsFunc(rest, func(n *testNode) bool { return !n.links.view().Silent(victim.Self()) || !n.LinkBroken(victim.Self()) })
		})
		if probed := nodes[15].probed(); probed > len(nodes)/2 {
			t.Errorf("while one node is silent, another probes %d", probed)
		}
		c.heal()
	})
}

// TestRaftLinksAreProbed checks that a node of a large cluster always probes the voters of its groups, and
// the members of those in which it votes.
func TestRaftLinksAreProbed(t *testing.T) {
	testtier.FullOnly(t)
	simulate(t, func(t *testing.T) {
		nodes, _ := formOnLAN(t, meshNodes+1, func(c *Config) {
			if strings.HasPrefix(string(c.Self), "n1") { // n1, and those from n10 on
				c.Pool = "a"
			}
		})
		_, err := nodes[0].CreateVolumeIn(within(t, time.Minute), "second", oneCopy, "")
		succeed(t, err)
		time.Sleep(8 * time.Second)
		if !slices.ContainsFunc(nodes, func(n *testNode) bool { return n.probed() < meshNodes }) {
			t.Fatal("all nodes probe all others")
		}
		for _, n := range nodes {
			for _, g := range n.Status().Groups {
				votes := slices.ContainsFunc(g.Members, func(m MemberStatus) bool { return m.Node == n.Self() && m.Voter })
				for _, m := range g.Members {
					if (votes || m.Voter) && m.Node != n.Self() && !n.probes(m.Node) {
						t.Errorf("%s does not probe %s, with which it shares group %d", n.Self(), m.Node, g.ID)
					}
				}
			}
		}
	})
}
