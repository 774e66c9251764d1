package group

import (
	"context"
	"errors"
	"slices"
	"syscall"
	"time"

	"github.com/hashicorp/raft"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/internal/wait"
)

// Raft's timers detect a failed leader after one to three heartbeat timeouts. If only the
// leader's process has exited, its kernel shows that at once: connections close, and new ones
// are refused. The voters then campaign without waiting. They take turns, so that they do not
// split the vote, and continue until there is a leader, because the first candidate's log may be
// too short to win. A false alarm only costs an election, since Raft's safety does not depend on
// when one is held.

const (
	// electionStep is the delay between two voters' turns. It is longer than an election, which
	// needs a disk write on each side.
	electionStep = 200 * time.Millisecond
	// electionTurns is the number of turns for each voter. After that, Raft's timers are as
	// fast.
	electionTurns = 3
	// An exiting process may close its connections before it refuses new ones.
	refusalTries = 5
	refusalEvery = 20 * time.Millisecond
	refusalWait  = 200 * time.Millisecond // timeout of one dial
)

// ended is called when an incoming Raft connection has closed. It does not block.
func (g *Group) ended(from cluster.NodeID) {
	leader, ok := g.Leader()
	if !ok {
		// A voter that noticed the exit earlier may have requested a vote, which makes this
		// member forget the leader. That voter may not win.
		leader = g.lead.Load().last
	}
	if leader != from || from == g.cfg.Self {
		return
	}
	g.mu.Lock()
	defer g.mu.Unlock()
	g.endedAgain.Store(true)
	if g.closed || !g.probingLeader.CompareAndSwap(false, true) {
		return
	}
	g.endedAgain.Store(false)
	g.wg.Go(func() {
		gone := g.replaceLeader(from)
		g.probingLeader.Store(false)
		if !gone && g.endedAgain.Load() { // the leader may have exited just after it accepted the probe
			g.ended(from)
		}
	})
}

// replaceLeader checks whether the leader's process has exited. If so, it campaigns at each of
// this member's turns until there is another leader, and returns true.
func (g *Group) replaceLeader(leader cluster.NodeID) bool {
	members, err := g.Members()
	if err != nil {
		return false
	}
	voters := slices.DeleteFunc(members, func(m Member) bool { return !m.Voter || m.ID == leader })
	turn := slices.IndexFunc(voters, func(m Member) bool { return m.ID == g.cfg.Self })
	if turn < 0 || g.votes.mayVote() != nil || !g.refuses(leader) {
		return false
	}
	begun := time.Now()
	for ; turn < electionTurns*len(voters); turn += len(voters) {
		select {
		case <-g.cfg.turnTimer(begun, turn):
		case <-g.ctx.Done():
			return true
		}
		if now, ok := g.Leader(); ok && now != leader {
			return true
		}
		// A candidate already has its own election timer.
		if g.raft.State() == raft.Follower {
			g.cfg.Logger.Info("the leader's process exited; starting an election", "leader", string(leader), "term", g.raft.CurrentTerm())
			g.trans.startElection()
		}
	}
	return true
}

// turnTimer fires when the given turn to campaign begins.
func turnTimer(begun time.Time, turn int) <-chan time.Time {
	return time.After(time.Until(begun.Add(time.Duration(turn) * electionStep)))
}

// refuses reports whether a member's host refuses connections, which means that the host is up
// but the process is not.
func (g *Group) refuses(id cluster.NodeID) bool {
	for range refusalTries {
		ctx, cancel := context.WithTimeout(g.ctx, refusalWait)
		conn, err := g.layer.dial(ctx, id)
		cancel()
		if err == nil {
			_ = conn.Close()
			return false
		}
		if errors.Is(err, syscall.ECONNREFUSED) {
			return true
		}
		if !wait.Sleep(g.ctx, refusalEvery) {
			return false
		}
	}
	return false
}

// maxPool is the number of idle connections that Raft keeps to each member.
const maxPool = 3

// RequestVote asks a member for its vote. It retries after an error, because pooled connections
// from before the member's last restart fail on first use, and a lost election costs seconds.
func (t *transport) RequestVote(id raft.ServerID, target raft.ServerAddress, args *raft.RequestVoteRequest, resp *raft.RequestVoteResponse) error {
	return t.retryPooled(func() error {
		*resp = raft.RequestVoteResponse{}
		return t.NetworkTransport.RequestVote(id, target, args, resp)
	})
}

// retryPooled repeats a call that fails, until the call has had a new connection even if the pool
// was full of broken ones. It gives up after a heartbeat timeout, or if this member has stepped aside.
func (t *transport) retryPooled(call func() error) error {
	begun := time.Now()
	for try := 0; ; try++ {
		err := call()
		exhausted := try == maxPool || time.Since(begun) >= t.heartbeat
		if err == nil || exhausted || t.layer.mute.active() {
			return err
		}
	}
}

// startElection makes Raft campaign immediately, as in a leadership transfer to this member.
func (t *transport) startElection() {
	rpc := raft.RPC{
		Command:  &raft.TimeoutNowRequest{ProtocolVersion: raft.ProtocolVersionMax},
		RespChan: make(chan raft.RPCResponse, 1),
	}
	select {
	case t.rpcs <- rpc:
	case <-t.stop:
	}
}
