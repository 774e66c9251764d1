package group

import (
	"context"
	"errors"
	"slices"
	"syscall"
	"time"

	"github.com/hashicorp/raft"
	"github.com/hawserfs/hawser/cluster"
)

// Followers miss a leader by their timers, one to three heartbeat timeouts after
// it went silent. When only its process has ended, its kernel says so at once: its
// connections end, and new ones are refused. Then a voter stands for election
// without waiting, and the others after it, one by one, so that they do not take
// each other's votes, until there is a leader: the first may not have all that
// another one has. Should the evidence be wrong, it costs an election: that who
// wins it has all that was committed does not depend on when it is held.

const (
	// successionStep is how much later the next voter stands: longer than an
	// election takes, which has a write to disk on each side.
	successionStep = 200 * time.Millisecond
	// successionTurns is how often all may stand. Then the timers are as good.
	successionTurns = 3
	// A process that ends may close its connections before it refuses new ones.
	refusalTries = 5
	refusalEvery = 20 * time.Millisecond
	refusalWait  = 200 * time.Millisecond // for an answer
)

// ended is called when a connection of Raft's that another member has opened has
// ended. It does not wait.
func (g *Group) ended(from cluster.NodeID) {
	leader, ok := g.Leader()
	if !ok {
		// Who noticed it earlier may have asked for a vote, which makes this member
		// forget the leader. That one may not win.
		leader = g.lead.Load().last
	}
	if leader != from || from == g.cfg.Self {
		return
	}
	g.mu.Lock()
	defer g.mu.Unlock()
	g.endedAgain.Store(true)
	if g.closed || !g.succeeding.CompareAndSwap(false, true) {
		return
	}
	g.endedAgain.Store(false)
	g.wg.Add(1)
	go func() {
		defer g.wg.Done()
		gone := g.succeed(from)
		g.succeeding.Store(false)
		if !gone && g.endedAgain.Load() { // it may have ended just after it answered
			g.ended(from)
		}
	}()
}

// succeed stands for election if the leader's process has ended, whenever it is this
// member's turn, until another leader is there. It reports whether it found the
// process ended.
func (g *Group) succeed(leader cluster.NodeID) bool {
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
	for ; turn < successionTurns*len(voters); turn += len(voters) {
		select {
		case <-g.cfg.turnTimer(begun, turn):
		case <-g.ctx.Done():
			return true
		}
		if now, ok := g.Leader(); ok && now != leader {
			return true
		}
		// A candidate's election has a time of its own.
		if g.raft.State() == raft.Follower {
			g.cfg.Logger.Info("the leader's process exited; starting an election", "leader", string(leader), "term", g.raft.CurrentTerm())
			g.trans.stand()
		}
	}
	return true
}

// turnTimer fires when a turn to stand for election has come.
func turnTimer(begun time.Time, turn int) <-chan time.Time {
	return time.After(time.Until(begun.Add(time.Duration(turn) * successionStep)))
}

// refuses reports whether a member's node refuses connections: it is there, and
// its process is not.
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
		select {
		case <-time.After(refusalEvery):
		case <-g.ctx.Done():
			return false
		}
	}
	return false
}

// maxPool is how many idle connections to a member Raft keeps.
const maxPool = 3

// RequestVote asks a member for its vote. Connections that are idle since before the
// member's last start fail when they are used: it is asked again then, for an
// election that is lost costs seconds.
func (t *transport) RequestVote(id raft.ServerID, target raft.ServerAddress, args *raft.RequestVoteRequest, resp *raft.RequestVoteResponse) error {
	begun := time.Now()
	for try := 0; ; try++ {
		err := t.NetworkTransport.RequestVote(id, target, args, resp)
		if err == nil || try == maxPool || time.Since(begun) >= t.heartbeat {
			return err
		}
		*resp = raft.RequestVoteResponse{}
	}
}

// stand has Raft begin an election, as when a leader hands over to this member.
func (t *transport) stand() {
	rpc := raft.RPC{
		Command:  &raft.TimeoutNowRequest{RPCHeader: raft.RPCHeader{ProtocolVersion: raft.ProtocolVersionMax}},
		RespChan: make(chan raft.RPCResponse, 1),
	}
	select {
	case t.rpcs <- rpc:
	case <-t.stop:
	}
}
