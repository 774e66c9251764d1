package group

import (
	"context"
	"runtime"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"

	"github.com/hawserfs/hawser/internal/readlease"
	"github.com/hawserfs/hawser/internal/testutil/bubble"
	"github.com/hawserfs/hawser/internal/wait"
)

// detachedReads returns the read path of a member without Raft, which has applied index 10 and holds a lease from time 0.
func detachedReads(leases LeaseConfig, now *time.Duration) *LeasedReads {
	g := &Group{cfg: Config{Leases: &leases, clock: func() time.Duration { return *now }}, votes: new(voteStore)}
	g.applied.init(10)
	g.votes.term.Store(2)
	g.reads.g, g.reads.wanted = g, wait.NewSignal()
	g.reads.holder.Install(readlease.Lease{Term: 2, Last: 10})
	return &g.reads
}

// TestCurrentAfterReceivedEntries appends entries that the member does not apply. A read of key x is local only if none of
// them may affect that key, and only local reads are counted.
func TestCurrentAfterReceivedEntries(t *testing.T) {
	unscoped := func(*readlease.Effect, []byte) bool { return false }
	command := func(key byte) *raft.Log {
		return &raft.Log{Index: 11, Term: 2, Type: raft.LogCommand, Data: []byte{key}}
	}
	byName := LeaseConfig{
		Effect: func(e *readlease.Effect, cmd []byte) bool {
			e.Names = append(e.Names, readlease.Name{Text: string(cmd), Use: readlease.Changes})
			return true
		},
		Resolve: func(n readlease.Name) (uint64, bool) { return uint64(n.Text[0]), true },
	}
	barrier := &raft.Log{Index: 11, Term: 2, Type: raft.LogBarrier}
	for name, c := range map[string]struct {
		leases         LeaseConfig
		appends        []*raft.Log
		forKey, forAll bool
	}{
		"nothing":                 {LeaseConfig{Effect: firstByteScope}, nil, true, true},
		"the key":                 {LeaseConfig{Effect: firstByteScope}, []*raft.Log{command('x')}, false, false},
		"another key":             {LeaseConfig{Effect: firstByteScope}, []*raft.Log{command('y')}, true, false},
		"unscoped command":        {LeaseConfig{Effect: unscoped}, []*raft.Log{command('y')}, false, false},
		"no scopes":               {LeaseConfig{}, []*raft.Log{command('y')}, false, false},
		"replaced command":        {LeaseConfig{Effect: firstByteScope}, []*raft.Log{command('x'), barrier}, true, true},
		"replaced by another key": {LeaseConfig{Effect: firstByteScope}, []*raft.Log{command('x'), command('y')}, true, false},
		"the key's name":          {byName, []*raft.Log{command('x')}, false, false},
		"another name":            {byName, []*raft.Log{command('y')}, true, false},
	} {
		r := detachedReads(c.leases, new(time.Duration))
		for _, entry := range c.appends {
			r.received([]*raft.Log{entry})
		}
		var want LeaseStats
		if c.forKey {
			want.Local = 1
		}
		forKey, forAll := r.Current('x')
		if forKey != c.forKey || forAll != c.forAll || r.Stats() != want {
			t.Errorf("%s: got %v, %v and %+v; want %v, %v and %+v", name, forKey, forAll, r.Stats(), c.forKey, c.forAll, want)
		}
	}
}

// TestStoppedMemberHasNoLease checks that a member which no longer receives entries stops reading locally at once.
func TestStoppedMemberHasNoLease(t *testing.T) {
	r := detachedReads(LeaseConfig{}, new(time.Duration))
	r.stopped.Store(true)
	forKey, _ := r.Current('x')
	if forKey {
		t.Error("the read is local")
	}
}

// TestReadsSpaceRenewals checks that reads ask for a renewal once in each RenewEvery.
func TestReadsSpaceRenewals(t *testing.T) {
	var now time.Duration
	r := detachedReads(LeaseConfig{}, &now)
	for _, step := range []struct {
		at     time.Duration
		renews bool
	}{{0, true}, {readlease.RenewEvery - 1, false}, {readlease.RenewEvery, true}} {
		now, r.wanted = step.at, wait.NewSignal()
		r.Current('x')
		renews := len(r.wanted) > 0
		if renews != step.renews {
			t.Errorf("at %v: got a renewal %v, want %v", now, renews, step.renews)
		}
	}
}

// TestReadsKeepLeaseAlive reads on a follower for many lease times. Only the first read may need the leader, and the
// renewals must leave no goroutines behind.
func TestReadsKeepLeaseAlive(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		const reads = 60
		c := newIdleLeaseCluster(t)
		c.enabled.Store(true)
		before := runtime.NumGoroutine()
		read := func() {
			index, err := c.follower.reads.ReadIndex(t.Context())
			if index != c.lead.Applied() || err != nil {
				t.Fatalf("got %d, %v; want %d", index, err, c.lead.Applied())
			}
			time.Sleep(readlease.RenewEvery)
		}
		// The first read is local too if the renewal that it triggers overtakes it.
		read()
		fallbacks := c.follower.reads.Stats().Fallback
		want := LeaseStats{Local: reads - fallbacks, Fallback: fallbacks}
		for range reads - 1 {
			read()
		}
		got := c.follower.reads.Stats()
		if got != want {
			t.Errorf("got %+v, want %+v", got, want)
		}
		added := runtime.NumGoroutine() - before
		if added >= reads {
			t.Errorf("%d goroutines were added", added)
		}
	})
}

// TestFollowerReadsThroughLeadersLease gives only the leader a lease, and no quorum for reads. A follower must get a read
// index from that lease if leases are enabled, and must not rely on it otherwise.
func TestFollowerReadsThroughLeadersLease(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		c := newIdleLeaseCluster(t)
		c.lead.reads.renew()
		c.failConfirmations()
		for _, enabled := range []bool{false, true} {
			c.enabled.Store(enabled)
			ctx, cancel := context.WithTimeout(t.Context(), time.Millisecond)
			index, err := c.follower.reads.ReadIndex(ctx)
			cancel()
			if (err == nil) != enabled || enabled && index != c.lead.Applied() {
				t.Errorf("enabled %v: got %d, %v", enabled, index, err)
			}
		}
	})
}

// TestLeaderIndexNeedsLeaseAndLeadership stalls the leader's state machine. The leader's lease must still yield the commit
// index, but only while the member leads and serves in the term of that lease.
func TestLeaderIndexNeedsLeaseAndLeadership(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		c := newIdleLeaseCluster(t)
		wantNone := func(when string, g *Group) {
			t.Helper()
			index, ok := g.reads.leaderIndex()
			if ok {
				t.Errorf("%s: got the index %d", when, index)
			}
		}
		wantNone("without a lease", c.lead)

		c.lead.reads.renew()
		c.follower.reads.renew()
		wantNone("on a follower", c.follower)
		c.follower.serving.Store(c.lead.serving.Load())
		wantNone("after stepping down in the same term", c.follower)
		c.follower.serving.Store(nil)

		c.stalled.Store(&c.nodes[0].id)
		want := c.lead.Applied() + 1
		go func() { _, _, _ = c.lead.Propose(t.Context(), []byte("x=1")) }()
		time.Sleep(readlease.RenewEvery)
		index, err := c.lead.reads.ReadIndex(t.Context())
		stats := c.lead.reads.Stats()
		if index != want || err != nil || stats.Local != 1 {
			t.Errorf("got %d, %v, %+v; want %d from the lease", index, err, stats, want)
		}

		synctest.Wait()
		c.onClock.Store(new(c.replaceService))
		wantNone("across a barrier", c.lead)

		c.lead.votes.term.Store(c.term + 1)
		c.lead.reads.holder.Install(readlease.Lease{Term: c.term + 1, Last: want, Requested: c.lead.cfg.clock()})
		wantNone("with a lease of another term", c.lead)
		c.lead.votes.term.Store(c.term)
	})
}

// TestRenewalInstallsOnlyUsableLease checks that a follower installs no lease that the leader has refused, that the next
// leader would not honor, or whose entries it has not applied. A change of the leader must end its wait for those entries.
func TestRenewalInstallsOnlyUsableLease(t *testing.T) {
	for name, prepare := range map[string]func(*idleLeaseCluster){
		"refused": (*idleLeaseCluster).failConfirmations,
		"not a member": func(c *idleLeaseCluster) {
			m := c.nodes[1].machine
			index, term := m.Applied()
			m.StoreConfiguration(index, term, raft.EncodeConfiguration(raft.Configuration{Servers: []raft.Server{{ID: "n1"}}}))
		},
		"stalled": func(c *idleLeaseCluster) {
			c.stalled.Store(&c.nodes[1].id)
			c.propose(c.nodes[0], "x=1")
		},
	} {
		bubble.Run(t, name, func(t *testing.T) {
			c := newIdleLeaseCluster(t)
			prepare(c)
			ended := make(chan struct{}, 1)
			go func() {
				c.follower.reads.renew()
				ended <- struct{}{}
			}()
			synctest.Wait()
			c.elect(c.nodes[2])
			synctest.Wait()
			lease := c.follower.reads.holder.Lease(0, c.term)
			if lease != nil || len(ended) == 0 {
				t.Errorf("got the lease %+v, and %d renewals have ended; want no lease and 1", lease, len(ended))
			}
		})
	}
}

// TestGroupWithoutLeases checks that a group without a LeaseConfig grants no lease, and orders reads with a quorum.
func TestGroupWithoutLeases(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		c, _ := idleCluster(t)
		lead := c.nodes[0].group
		wantNoGrant(t, "without leases", lead, "n2", lead.raft.CurrentTerm())
		index, err := lead.LeasedReads().ReadIndex(t.Context())
		stats := lead.LeasedReads().Stats()
		if index != lead.Applied() || err != nil || stats != (LeaseStats{Fallback: 1}) {
			t.Errorf("got %d, %v, %+v; want %d from a quorum", index, err, stats, lead.Applied())
		}
	})
}

// TestFailedRenewalKeepsLease checks that a follower goes on using its lease when the leader refuses a renewal.
func TestFailedRenewalKeepsLease(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		c := newIdleLeaseCluster(t)
		c.follower.reads.renew()
		before := c.follower.reads.lease()
		c.failConfirmations()
		c.follower.reads.renew()
		after := c.follower.reads.lease()
		if before == nil || after != before {
			t.Errorf("the lease has changed from %+v to %+v", before, after)
		}
	})
}
