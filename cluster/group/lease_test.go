package group

import (
	"sync/atomic"
	"testing"
	"time"

	"github.com/hawserfs/hawser/internal/readlease"
)

// firstByteScope makes the first byte of a command its key.
func firstByteScope(e *readlease.Effect, cmd []byte) bool {
	e.Keys = append(e.Keys, uint64(cmd[0]))
	return true
}

// A leaseCluster has three members that hold leases, on a clock that only the test advances.
type leaseCluster struct {
	*testCluster
	lead, a, b *testNode
	disks      lossyDisks
	now        atomic.Int64
}

func newLeaseCluster(t *testing.T) *leaseCluster {
	c := &leaseCluster{disks: lossyDisks{}}
	c.testCluster, c.lead = patient(t, c.disks.use, func(cfg *Config) {
		cfg.Leases = &LeaseConfig{Enabled: func() bool { return false }, Effect: firstByteScope}
		cfg.clock = func() time.Duration { return time.Duration(c.now.Load()) }
	})
	t.Cleanup(func() {
		c.advance(time.Hour)
		for _, d := range c.disks {
			d.set(false, false)
		}
	})
	c.a, c.b = c.nodes[0], c.nodes[2]
	for _, n := range c.nodes {
		c.wantLocal(n, 'x', false)
		soon(t, "no lease is granted", func() bool {
			n.group.reads.renew()
			return n.group.reads.lease() != nil
		})
	}
	return c
}

func (c *leaseCluster) advance(d time.Duration) { c.now.Add(int64(d)) }

func (c *leaseCluster) wantLocal(n *testNode, key byte, want bool) {
	c.t.Helper()
	if got, _ := n.group.reads.Current(uint64(key)); got != want {
		c.t.Fatalf("%s reads %c locally: got %v, want %v", n.id, key, got, want)
	}
}

// commitHidden commits a write to key x and checks that it is not exposed.
func (c *leaseCluster) commitHidden(leader *testNode) uint64 {
	c.t.Helper()
	g := leader.group
	index := g.raft.LastIndex() + 1
	err := c.proposeUntil(leader, "x=1", func() bool { return min(g.raft.CommitIndex(), g.log.tail.synced.Load()) >= index })
	if err == nil || g.commitIndex() >= index {
		c.t.Fatal("the write was exposed while a holder lacked it")
	}
	return index
}

func TestLeaseServesReadsWithoutPeers(t *testing.T) {
	c := newLeaseCluster(t)
	want := c.propose(c.a, "x=1") // the clock stands still, so acknowledgements suffice
	c.settle()
	for _, n := range c.nodes {
		_ = n.peer.Close()
	}
	for _, n := range c.nodes {
		got, err := n.group.reads.ReadIndex(c.ctx())
		if stats := n.group.reads.Stats(); got != want || err != nil || stats.Local != 1 || stats.Fallback != 0 {
			t.Errorf("%s: got index %d, %v, %+v; want %d from the lease", n.id, got, err, stats, want)
		}
	}
	if _, err := c.lead.group.readAsLeader(); err == nil {
		t.Error("Group.ReadIndex relies on the lease")
	}
}

func TestLeaseOfStalledHolderDelaysWritesOnce(t *testing.T) {
	c := newLeaseCluster(t)
	c.disks[c.a.id].set(true, false)
	index := c.commitHidden(c.lead)
	c.wantLocal(c.a, 'x', true)
	for _, n := range []*testNode{c.lead, c.b} {
		c.wantLocal(n, 'x', false)
		c.wantLocal(n, 'y', true)
	}
	c.advance(readlease.Hold)
	c.wantLocal(c.a, 'x', false)
	if c.lead.group.commitIndex() >= index {
		t.Error("the leader left no margin for clock drift")
	}
	c.advance(readlease.Duration - readlease.Hold)
	c.propose(c.lead, "y=1")
	c.propose(c.b, "z=1")
}

func TestLeaseEndsWithItsTerm(t *testing.T) {
	c := newLeaseCluster(t)
	c.propose(c.elect(c.a), "x=1") // every member responds, so no time needs to pass
	for _, n := range c.nodes {
		c.wantLocal(n, 'y', false)
	}
}

func TestLeaseOfUnreachableMemberBindsNextLeader(t *testing.T) {
	c := newLeaseCluster(t)
	c.kill(c.lead)
	c.commitHidden(c.elect(c.a))
	c.advance(readlease.Duration)
	c.propose(c.a, "y=1")
}

func TestLeaseEndsWithMembershipChange(t *testing.T) {
	c := newLeaseCluster(t)
	if err := c.lead.group.AddMember(c.ctx(), c.a.id, false); err != nil {
		t.Fatal(err)
	}
	for _, n := range c.nodes {
		c.wantLocal(n, 'x', false)
	}
	soon(t, "a non-voter gets no lease", func() bool {
		c.a.group.reads.renew()
		return c.a.group.reads.lease() != nil
	})
}
