package group

import (
	"errors"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"

	"github.com/hawserfs/hawser/internal/testutil/testtier"
)

// TestSuccession: the leader's process ends, and another node leads without
// waiting for a heartbeat timeout.
func TestSuccession(t *testing.T) {
	// start returns a cluster in which a turn comes when the test closes its channel.
	start := func(t *testing.T) (*testCluster, *testNode, lossyDisks, map[int]chan time.Time) {
		disks, turns := lossyDisks{}, map[int]chan time.Time{0: make(chan time.Time), 1: make(chan time.Time)}
		c, leader := patient(t, disks.use, func(cfg *Config) {
			cfg.idlePause = time.Hour // the leader must not learn of a newer term
			cfg.turnTimer = func(_ time.Time, turn int) <-chan time.Time { return turns[turn] }
		})
		for _, f := range c.followers() { // in place of the connection for heartbeats
			_, err := leader.group.layer.Dial(raft.ServerAddress(f.id), testtier.Guard)
			noError(t, err)
		}
		return c, leader, disks, turns
	}
	expect := func(c *testCluster, want *testNode) {
		if got := c.leader(); got != want {
			c.t.Fatalf("%s leads, want %s", got.id, want.id)
		}
		c.propose(want, "c=1")
		c.settle()
	}
	t.Run("all have what was committed", func(t *testing.T) {
		c, leader, _, turns := start(t)
		f := c.followers() // by name, as the group's members
		c.kill(leader)
		close(turns[0])
		expect(c, f[0])
	})
	t.Run("the member that stands first lacks some of it", func(t *testing.T) {
		c, leader, disks, turns := start(t)
		f, term := c.followers(), leader.group.Stats().Term
		disks[f[0].id].set(false, true)
		c.propose(leader, "b=1")
		c.kill(leader)
		close(turns[0])
		soon(t, "the first member does not stand", func() bool { return f[1].group.Stats().Term > term })
		disks[f[0].id].set(false, false)
		close(turns[1])
		expect(c, f[1])
	})
	t.Run("they were asked for a vote before they noticed", func(t *testing.T) {
		c, leader, _, turns := start(t)
		f, term := c.followers(), leader.group.Stats().Term
		for k, voter := range f {
			if err := f[1-k].askVote(voter, term+1); err != nil {
				t.Fatal(err)
			}
			if id, ok := voter.group.Leader(); ok {
				t.Fatalf("%s still takes %s for the leader", voter.id, id)
			}
		}
		c.kill(leader)
		close(turns[0])
		expect(c, f[0])
	})
}

func TestTurnsAreOneStepApart(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		begun := time.Now()
		for turn := range 3 {
			if got := (<-turnTimer(begun, turn)).Sub(begun); got != time.Duration(turn)*electionStep {
				t.Errorf("turn %d came after %v", turn, got)
			}
		}
	})
}

// askVote asks another node for its vote, with an empty log, so that it is refused. The
// other one forgets its leader if the term is a newer one.
func (n *testNode) askVote(voter *testNode, term uint64) error {
	var answer raft.RequestVoteResponse
	err := n.group.trans.RequestVote(raft.ServerID(voter.id), raft.ServerAddress(voter.id), &raft.RequestVoteRequest{
		ProtocolVersion: raft.ProtocolVersionMax, ID: []byte(n.id), Addr: []byte(n.id),
		Term: term, LeadershipTransfer: true, // else who has a leader does not look at it
	}, &answer)
	if err == nil && answer.Granted {
		err = errors.New("it was given the vote")
	}
	return err
}

// hangUp closes all of a node's connections of the group.
func (n *testNode) hangUp() {
	n.group.layer.mu.Lock()
	open := slices.Collect(maps.Keys(n.group.layer.conns))
	n.group.layer.mu.Unlock()
	for _, conn := range open {
		_ = conn.Close()
	}
}

// TestNoSuccession: a leader that is there stays, whatever happens to connections.
func TestNoSuccession(t *testing.T) {
	c, leader := patient(t, func(cfg *Config) { cfg.turnTimer = turnTimer })
	term := leader.group.Stats().Term
	for range 5 {
		for _, f := range c.followers() {
			f.hangUp()
			soon(t, "the leader is still being probed", func() bool { return !f.group.probingLeader.Load() })
		}
		c.propose(leader, "a=1")
		c.settle() // over new connections
	}
	c.propose(c.followers()[0], "b=1")
	if now := leader.group.Stats().Term; now != term || !leader.group.IsLeader() {
		t.Errorf("the term is %d, and was %d", now, term)
	}
}

// TestRequestVoteAgain: a vote is not lost for a connection that was idle when the
// member that is asked has started anew.
func TestRequestVoteAgain(t *testing.T) {
	c, _ := patient(t)
	voter := c.followers()[0]
	from := c.followers()[1]
	const old = 0 // term
	if err := from.askVote(voter, old); err != nil {
		t.Fatal(err)
	}
	voter.hangUp()
	if err := from.askVote(voter, old); err != nil {
		t.Error(err)
	}
}

// TestRequestPreVoteAgain closes the connection that a member has pooled for a voter. Its next pre-vote must still get an answer.
func TestRequestPreVoteAgain(t *testing.T) {
	c, _ := patient(t)
	voter, from := c.followers()[0], c.followers()[1]
	for range 2 {
		req := &raft.RequestPreVoteRequest{RPCHeader: from.header(), Term: consultTerm}
		var answer raft.RequestPreVoteResponse
		noError(t, from.group.trans.RequestPreVote(raft.ServerID(voter.id), raft.ServerAddress(voter.id), req, &answer))
		voter.hangUp()
	}
}

// TestHeartbeatReplacesClosedConnections fills the leader's pool of connections to a follower and closes
// them, as a rotation of the node keys does. The next heartbeat must reach the follower all the same.
func TestHeartbeatReplacesClosedConnections(t *testing.T) {
	c, leader := patient(t)
	follower, g := c.followers()[0], leader.group
	heartbeat := func() error {
		req := followerState{term: g.raft.CurrentTerm()}.request(headerOf(leader.id))
		return g.trans.AppendEntries(raft.ServerID(follower.id), raft.ServerAddress(follower.id), req, new(raft.AppendEntriesResponse))
	}

	// No heartbeat is answered before all have arrived, so each needs a connection of its own.
	var arrived, answered sync.WaitGroup
	arrived.Add(maxPool)
	var count atomic.Int32
	follower.group.trans.NetworkTransport.SetHeartbeatHandler(func(rpc raft.RPC) {
		if count.Add(1) <= maxPool {
			arrived.Done()
		}
		arrived.Wait()
		follower.group.trans.answerHeartbeat(rpc)
	})
	for range maxPool {
		answered.Go(func() {
			if err := heartbeat(); err != nil {
				t.Error(err)
			}
		})
	}
	answered.Wait()

	g.layer.closeFrom("") // the outgoing connections
	noError(t, heartbeat())
}
