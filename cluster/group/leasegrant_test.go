package group

import (
	"errors"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/peer"
	"github.com/hawserfs/hawser/internal/readlease"
	"github.com/hawserfs/hawser/internal/testutil/bubble"
)

// An idleLeaseCluster has three members that are configured for leases, but hold none yet. It runs in a bubble.
type idleLeaseCluster struct {
	*testCluster
	lead, follower *Group
	term           uint64

	enabled atomic.Bool
	onClock atomic.Pointer[func()]         // runs once, when the lease clock is next read
	stalled atomic.Pointer[cluster.NodeID] // the member that applies nothing until the test ends
}

func newIdleLeaseCluster(t *testing.T) *idleLeaseCluster {
	c, start := new(idleLeaseCluster), time.Now()
	c.testCluster, _ = idleCluster(t, func(cfg *Config) {
		cfg.Leases = &LeaseConfig{Enabled: c.enabled.Load}
		cfg.clock = func() time.Duration {
			if hook := c.onClock.Swap(nil); hook != nil {
				(*hook)()
			}
			return time.Since(start)
		}
		cfg.OnApply = func(cluster.GroupID, cluster.Entry, []byte) {
			if id := c.stalled.Load(); id != nil && *id == cfg.Self {
				<-t.Context().Done()
			}
		}
	})
	synctest.Wait()
	c.lead, c.follower = c.nodes[0].group, c.nodes[1].group
	c.term = c.lead.raft.CurrentTerm()
	return c
}

// failConfirmations makes the leader fail to reach a quorum for reads and leases.
func (c *idleLeaseCluster) failConfirmations() {
	c.lead.local.run = func() (uint64, error) { return 0, cluster.EAGAIN }
}

// replaceService acts as if the leader had committed another barrier.
func (c *idleLeaseCluster) replaceService() { c.lead.serving.Store(new(*c.lead.serving.Load())) }

func wantNoGrant(t *testing.T, when string, g *Group, holder cluster.NodeID, term uint64) {
	t.Helper()
	grant, err := g.grantLease(t.Context(), holder, term)
	if !errors.Is(err, cluster.EAGAIN) {
		t.Errorf("%s: %s got %+v, %v; want EAGAIN", when, holder, grant, err)
	}
}

// TestGrantNeedsConfirmedLeader checks that a lease is granted only by a leader that serves in the holder's term, both
// before and after a quorum has confirmed that term.
func TestGrantNeedsConfirmedLeader(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		c := newIdleLeaseCluster(t)
		wantNoGrant(t, "from a follower", c.follower, "n3", c.term)

		c.failConfirmations()
		wantNoGrant(t, "without a quorum", c.lead, "n2", c.term)

		c.lead.local.run = func() (uint64, error) {
			c.replaceService()
			return 0, nil
		}
		wantNoGrant(t, "across a barrier", c.lead, "n2", c.term)

		c.lead.local.run = func() (uint64, error) { return 0, nil }
		current := c.lead.serving.Swap(&service{term: c.term - 1})
		wantNoGrant(t, "before the term's barrier", c.lead, "n2", c.term)
		c.lead.serving.Store(current)

		c.lead.local.run = func() (uint64, error) {
			if err := c.lead.TransferLeadership(t.Context()); err != nil {
				t.Error(err)
			}
			time.Sleep(time.Millisecond)
			return 0, nil
		}
		wantNoGrant(t, "deposed after the confirmation", c.lead, "n1", c.term)
	})
}

// TestGrantNamesLogAndFloor asks for a lease while the log ends with a barrier, which no state machine sees. The lease must
// cover the whole log, and its holder must wait only for the last command. Bad requests must get errors.
func TestGrantNamesLogAndFloor(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		c := newIdleLeaseCluster(t)
		c.lead.repeatBarrier()
		time.Sleep(settleTime)
		want := leaseGrant{last: c.lead.Applied() + 1, floor: c.lead.Applied()}
		got, err := c.follower.requestLease(t.Context(), c.term)
		if got != want || err != nil {
			t.Errorf("got %+v, %v; want %+v", got, err, want)
		}
		go c.follower.reads.renew()
		synctest.Wait()
		lease := c.follower.reads.lease()
		if lease == nil || lease.Last != want.last {
			t.Errorf("got the lease %+v, want one up to %d", lease, want.last)
		}

		if _, err := c.follower.requestLease(t.Context(), c.term+1); !errors.Is(err, cluster.EAGAIN) {
			t.Errorf("another term: got %v, want EAGAIN", err)
		}
		if _, err := c.lead.serveLease(t.Context(), &peer.Request{From: "n2", Head: make([]byte, 9)}); !errors.Is(err, cluster.EINVAL) {
			t.Errorf("a long header: got %v, want EINVAL", err)
		}
	})
}

// TestNewLeaderWaitsForRemovedMembers checks that a new leader which has not applied its latest configuration waits out the
// leases of members that it cannot name, although all present members reply.
func TestNewLeaderWaitsForRemovedMembers(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		c := newIdleLeaseCluster(t)
		c.lead.reads.holder.Reconfigured(c.lead.Applied() + 1)
		c.lead.inheritLeases(c.term)
		elected := time.Now()
		c.propose(c.nodes[0], "x=1")
		if time.Since(elected) < readlease.Duration {
			t.Errorf("a command was exposed after %v", time.Since(elected))
		}
	})
}

// TestLeaderDuringOpenWaitsForUnknownHolders checks that a member which begins a term before Open can tell it who the
// members are exposes nothing new for the length of a lease.
func TestLeaderDuringOpenWaitsForUnknownHolders(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		gate, _ := newTestGate()
		g := &Group{trans: new(transport), gate: gate}
		g.applied.init(10)
		g.inheritLeases(gateTerm)
		got, want := gate.check(12), readlease.Limit{Index: 10, Holder: readlease.Unknown, Until: readlease.Duration}
		if got != want {
			t.Errorf("got %+v, want %+v", got, want)
		}
	})
}

// TestRestartedMemberDoubtsItsConfiguration checks that a member assumes after a restart that any entry of its log may have
// changed the membership.
func TestRestartedMemberDoubtsItsConfiguration(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		c := newIdleLeaseCluster(t)
		n, last := c.nodes[1], c.follower.raft.LastIndex()
		c.kill(n)
		c.start(n)
		got := n.group.reads.holder.Configuration()
		if got != last {
			t.Errorf("got the bound %d, want %d", got, last)
		}
	})
}

// TestHolderIsNotPaced checks that the leader stops batching the appends to a spare follower that gets a lease, because
// commits now wait for that follower.
func TestHolderIsNotPaced(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		c := newIdleLeaseCluster(t)
		pacer := &c.lead.trans.pipeline("n2").pacer
		pacer.spare.Store(true)
		c.follower.reads.renew()
		if pacer.mayRest() {
			t.Error("the appends to the holder may pause")
		}
	})
}
