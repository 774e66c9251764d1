package group

import (
	"context"
	"encoding/binary"
	"errors"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/peer"
	"github.com/hawserfs/hawser/internal/mutation"
	"github.com/hawserfs/hawser/internal/testutil/bubble"
	"github.com/hawserfs/hawser/internal/testutil/testtier"
)

// TestHalfOfVotersConfirmsNothing stops voters of a group of four. The leader must confirm its term
// with three of them, but not with two, because those need not share a voter with a later majority.
func TestHalfOfVotersConfirmsNothing(t *testing.T) {
	c := newCluster(t, 4, withoutTimers)
	leader := c.elect(c.nodes[0])
	term := leader.group.raft.CurrentTerm()
	c.kill(c.nodes[3])
	c.eventually(func() error { return leader.group.confirm(term) })
	c.kill(c.nodes[2])
	if err := leader.group.confirm(term); !errors.Is(err, cluster.EAGAIN) {
		t.Errorf("with two of four voters: got %v, want EAGAIN", err)
	}
}

// answer replaces a node's handler of one of the group's services with a function that returns the reply's header.
func (n *testNode) answer(s peer.Service, head func() []byte) {
	n.peer.HandleGroup(s, n.group.cfg.Channel, func(context.Context, *peer.Request) (peer.Reply, error) {
		return peer.Reply{Head: head()}, nil
	})
}

func termHead(term uint64) []byte { return binary.BigEndian.AppendUint64(nil, term) }

func wantError(t *testing.T, when string, got, want error) {
	t.Helper()
	if !errors.Is(got, want) {
		t.Errorf("%s: got %v, want %v", when, got, want)
	}
}

// TestOnlyVotersInTermConfirm gives the leader one voter in another term, and two non-voters in its own. The remaining voter
// must decide, and count only if it replies itself, with exactly the leader's term.
func TestOnlyVotersInTermConfirm(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		c := newIdleLeaseCluster(t)
		voter, other := c.nodes[1], c.addNode("n4")
		for _, n := range []*testNode{other, c.addNode("n5")} {
			noError(t, c.lead.AddMember(t.Context(), n.id, false))
			n.answer(peer.ServiceTerm, func() []byte { return termHead(c.term) })
		}
		c.nodes[2].answer(peer.ServiceTerm, func() []byte { return termHead(c.term + 1) })
		confirm := func() error {
			defer synctest.Wait()
			return c.lead.confirm(c.term)
		}
		for name, head := range map[string][]byte{
			"a later term": termHead(c.term + 1), "an earlier term": termHead(c.term - 1), "no term": nil, "more": append(termHead(c.term), 0),
		} {
			voter.answer(peer.ServiceTerm, func() []byte { return head })
			wantError(t, name, confirm(), cluster.EAGAIN)
		}
		voter.answer(peer.ServiceTerm, func() []byte { return termHead(c.term) })
		wantError(t, "the same term", confirm(), nil)
		wantError(t, "on a follower", c.nodes[2].group.confirm(c.term), cluster.EAGAIN)

		c.mu.Lock()
		c.addrs[voter.id] = c.addrs[other.id]
		c.mu.Unlock()
		wantError(t, "another node at the voter's address", confirm(), cluster.EAGAIN)
		c.mu.Lock()
		delete(c.addrs, voter.id)
		c.mu.Unlock()
		if c.lead.askTerm(voter.id, c.term, make(chan bool, 1)) {
			t.Error("a voter without an address is called")
		}
	})
}

// TestSilentVotersAreSkipped lets one voter, and then both, not reply. Rounds must succeed while a majority replies, and
// otherwise fail after their timeout. The calls to a silent voter must be bounded, and be forgotten once they end.
func TestSilentVotersAreSkipped(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		c, _ := idleCluster(t, func(cfg *Config) {
			cfg.Channel, cfg.ElectionTimeout = cfg.ID+1, 2*cfg.HeartbeatTimeout
		})
		lead := c.nodes[0].group
		term := lead.raft.CurrentTerm()
		var calls atomic.Int64
		silent := func() []byte {
			calls.Add(1)
			<-t.Context().Done()
			return nil
		}
		c.nodes[0].answer(peer.ServiceTerm, silent) // the leader must not call itself
		c.nodes[2].answer(peer.ServiceTerm, silent)
		for range 2 * maxVoterCalls {
			noError(t, lead.confirm(term))
			synctest.Wait()
		}
		if got := calls.Load(); got != maxVoterCalls {
			t.Errorf("the silent voter got %d calls, want %d", got, maxVoterCalls)
		}

		c.nodes[1].answer(peer.ServiceTerm, silent)
		began := time.Now()
		wantError(t, "without a majority", lead.confirm(term), cluster.EAGAIN)
		synctest.Wait()
		if took := time.Since(began); took != lead.cfg.HeartbeatTimeout || len(lead.voters.n) > 0 {
			t.Errorf("the round took %v, and left the calls %v", took, lead.voters.n)
		}
	})
}

// TestEndedCallFreesOnePlace ends one of the most calls that a voter may have. Exactly one more may begin.
func TestEndedCallFreesOnePlace(t *testing.T) {
	var calls voterCalls
	for range maxVoterCalls {
		calls.begin("n1")
	}
	calls.end("n1")
	first, second := calls.begin("n1"), calls.begin("n1")
	if !first || second {
		t.Errorf("the next two calls may begin: %t and %t", first, second)
	}
}

// TestRoundNeedsServingLeader checks that a round yields an index only on a leader that serves from its beginning to its end.
// That index must be one that a state machine reaches, although the log ends with a barrier.
func TestRoundNeedsServingLeader(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		c := newIdleLeaseCluster(t)
		c.lead.repeatBarrier()
		time.Sleep(settleTime)
		index, err := c.lead.readAsLeader()
		if index != c.lead.Applied() || err != nil {
			t.Errorf("got %d, %v; want %d", index, err, c.lead.Applied())
		}
		synctest.Wait()

		var calls atomic.Int64
		for _, n := range c.nodes {
			n.answer(peer.ServiceTerm, func() []byte {
				calls.Add(1)
				c.replaceService()
				return termHead(c.term)
			})
		}
		for _, s := range []*service{c.lead.serving.Load(), nil} {
			c.follower.serving.Store(s)
			_, err = c.follower.readAsLeader()
			wantError(t, "on a follower", err, cluster.EAGAIN)
		}
		if calls.Load() > 0 {
			t.Error("a follower has asked the voters")
		}
		_, err = c.lead.readAsLeader()
		wantError(t, "across a barrier", err, cluster.EAGAIN)

		c.close()
		_, err = c.lead.readAsLeader()
		wantError(t, "a closed leader", err, ErrClosed)
		_, err = c.follower.askLeader(nil)
		wantError(t, "a closed follower", err, ErrClosed)
	})
}

// TestReadIndexRetriesRounds gives the leader's rounds some results. A read must retry after a pause until
// a round succeeds, but not once the group is closed or its caller has left.
func TestReadIndexRetriesRounds(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		c := newIdleLeaseCluster(t)
		var results []error
		c.lead.local.run = func() (uint64, error) {
			err := results[0]
			results = results[1:]
			return 42, err
		}
		results = []error{cluster.EAGAIN, nil}
		began := time.Now()
		index, err := c.lead.ReadIndex(t.Context())
		if index != 42 || err != nil || time.Since(began) == 0 {
			t.Errorf("got %d, %v after %v", index, err, time.Since(began))
		}

		results = []error{ErrClosed, nil}
		_, err = c.lead.ReadIndex(t.Context())
		wantError(t, "a closed group", err, ErrClosed)

		results = []error{cluster.EAGAIN, nil}
		ctx, cancel := context.WithTimeout(t.Context(), time.Microsecond)
		defer cancel()
		_, err = c.lead.ReadIndex(ctx)
		wantError(t, "a caller that leaves during the pause", err, context.DeadlineExceeded)
		synctest.Wait()
		if len(results) == 0 {
			t.Error("a round has begun for a caller that has left")
		}
	})
}

// TestFollowerRefusesBadReadIndex lets the leader send replies of the wrong length, and none. The follower's round must fail.
func TestFollowerRefusesBadReadIndex(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		c := newIdleLeaseCluster(t)
		for _, length := range []int{7, 16} {
			c.nodes[0].answer(peer.ServiceReadIndex, func() []byte { return make([]byte, length) })
			_, err := c.follower.askLeader(nil)
			wantError(t, "a reply of the wrong length", err, cluster.EINTERNAL)
		}
		c.nodes[0].answer(peer.ServiceReadIndex, func() []byte {
			<-t.Context().Done()
			return nil
		})
		_, err := c.follower.askLeader(nil)
		wantError(t, "no reply", err, context.DeadlineExceeded)
	})
}

// TestLeaderAnswersFollowers asks a leader that has a lease, and whose rounds fail. It may use the lease only for exactly the
// header that allows that. A closing leader must make the follower try again, and appends to that follower must not pause.
func TestLeaderAnswersFollowers(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		c := newIdleLeaseCluster(t)
		c.lead.reads.renew()
		pacer := &c.lead.trans.pipeline("n2").pacer
		pacer.spare.Store(true)
		for _, x := range []struct {
			head        []byte
			round, want error
		}{
			{[]byte{allowLease}, cluster.EIO, nil},
			{[]byte{allowLease, 0}, cluster.EIO, cluster.EIO},
			{[]byte{allowLease + 1}, cluster.EIO, cluster.EIO},
			{nil, ErrClosed, cluster.EAGAIN},
		} {
			c.lead.local.run = func() (uint64, error) { return 0, x.round }
			_, err := c.lead.serveReadIndex(t.Context(), &peer.Request{From: "n2", Head: x.head})
			if !errors.Is(err, x.want) {
				t.Errorf("%+v: got %v", x, err)
			}
		}
		if pacer.mayRest() {
			t.Error("the appends to the follower may pause")
		}

		c.follower.local.run = func() (uint64, error) { return 1, nil }
		_, err := c.follower.serveReadIndex(t.Context(), &peer.Request{From: "n3"})
		wantError(t, "a follower", err, cluster.EAGAIN)
	})
}

// TestOnlyWholeLogNamesBarrier asks for an index while the log ends with a barrier. No state machine reaches that entry, so
// a read would wait for the next command if it got that index.
func TestOnlyWholeLogNamesBarrier(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		c := newIdleLeaseCluster(t)
		c.lead.repeatBarrier()
		time.Sleep(settleTime)
		for head, want := range map[byte]uint64{allowLease: c.lead.Applied(), wholeLog: c.lead.Applied() + 1} {
			index, err := c.follower.askLeader([]byte{head})
			noError(t, err)
			if index != want {
				t.Errorf("header %d: got the index %d, want %d", head, index, want)
			}
		}
	})
}

// TestReadIndexBringsCommitIndex keeps the leader from announcing its commits. A follower that asks for a read index must
// still reach that index without waiting for a timer.
func TestReadIndexBringsCommitIndex(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		c, _ := idleCluster(t, func(cfg *Config) { cfg.CommitTimeout, cfg.idlePause = time.Hour, time.Hour })
		follower := c.nodes[1].group
		c.kill(c.nodes[2]) // no entry is committed before the follower has it
		for range 3 {      // a pipeline that has just opened sends the commit index anyway
			want := c.propose(c.nodes[0], "x=1")
			synctest.Wait()
			index, err := follower.ReadIndex(t.Context())
			noError(t, err)
			synctest.Wait()
			if index != want || follower.Applied() != want {
				t.Errorf("the follower got the index %d and has applied %d, want %d", index, follower.Applied(), want)
			}
		}
	})
}

// joinInTurn lets three callers arrive during a coalescer's first round. Each round takes a second. It returns the
// number of each caller's round, and the time until the coalescer is idle.
func joinInTurn(t *testing.T) (got [3]uint64, took time.Duration) {
	synctest.Test(t, func(t *testing.T) {
		var rounds atomic.Uint64
		c := coalescer{run: func() (uint64, error) {
			defer time.Sleep(time.Second)
			return rounds.Add(1), nil
		}}
		began := time.Now()
		var callers sync.WaitGroup
		for i := range got {
			callers.Go(func() { got[i], _ = c.join(t.Context()) })
			synctest.Wait()
		}
		c.wait()
		took = time.Since(began)
		callers.Wait()
	})
	return got, took
}

// TestCallersShareTheNextRound lets two callers arrive during a round. They must share the round after it, which
// may not overlap the first. The coalescer must not be idle before both rounds have ended.
func TestCallersShareTheNextRound(t *testing.T) {
	got, took := joinInTurn(t)
	if got != [3]uint64{1, 2, 2} || took != 2*time.Second {
		t.Errorf("the callers got the rounds %v, which took %v", got, took)
	}
}

// TestFreshRoundCanBeSwitchedOff checks that callers join a running round without that rule, or the
// tests that break the rule would plant no bug.
func TestFreshRoundCanBeSwitchedOff(t *testing.T) {
	testtier.Mutation(t)
	mutation.Break(mutation.FreshRound)
	defer mutation.Restore()
	got, _ := joinInTurn(t)
	if got != [3]uint64{1, 1, 1} {
		t.Errorf("the callers got the rounds %v", got)
	}
}
