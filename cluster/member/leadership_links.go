package member

import (
	"context"
	"slices"
	"sync/atomic"
	"time"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/group"
	"github.com/hawserfs/hawser/internal/event"
	"github.com/hawserfs/hawser/internal/wait"
)

// steering transfers this node's leaderships to voters with better links. Raft does not: a
// leader stays while its own calls reach a quorum, even if nobody can call it, and its followers
// refuse to elect another. A slow node also transfers them to faster voters whose links are as good.
// Only the link monitor's loop uses it.
type steering struct {
	*env
	groups *groupSet
	speed  *speedWatch

	transfers map[cluster.GroupID]*transfer
	withdrawn bool // this node may have withdrawn from some groups
}

// A transfer holds the attempts to give up one leadership.
type transfer struct {
	attempts int
	next     time.Time // the earliest time of another attempt
	running  atomic.Bool
}

// maxTransferDoublings bounds the growth of the pause between attempts. Each failed attempt
// stalls the group's writes for an election timeout.
const maxTransferDoublings = 5

// steer starts the transfers that are due. It does not block.
func (s *steering) steer(v *linkView) {
	s.withdraw(v)
	if v.Intact() && !s.speed.slow() || !v.settled {
		clear(s.transfers)
		return
	}
	for _, m := range s.groups.all() {
		if m.group.IsLeader() {
			s.steerGroup(v, m.group)
		}
	}
}

// withdraw keeps this node out of the leaderships in which it would obstruct the others. A
// transfer needs a successor with the whole log, which a link that loses large packets prevents.
func (s *steering) withdraw(v *linkView) {
	if v.Intact() && !s.withdrawn {
		return
	}
	s.withdrawn = !v.Intact()
	for _, m := range s.groups.all() {
		members, err := m.group.Members()
		if v.Intact() || err != nil || !v.Obstructs(s.cfg.Self, m.group.ID(), votersOf(members)) {
			m.group.Rejoin()
			continue
		}
		if !v.settled {
			continue
		}
		first := m.group.Withdraw()
		if first && m.group.IsLeader() {
			s.log.Warn("giving up leadership because of broken links", event.Leader.Attr(), "group", uint32(m.group.ID()))
		}
	}
}

// successors returns the voters that should lead a group instead of this node, best first. Links come
// before speed, and a leadership never moves to a slow node for speed, so it comes to rest.
func (s *steering) successors(v *linkView, g *group.Group, voters []cluster.NodeID) (ids []cluster.NodeID, advantage string) {
	t := s.speed.view()
	if ids = v.Successors(s.cfg.Self, g.ID(), voters); len(ids) > 0 {
		fast := slices.DeleteFunc(slices.Clone(ids), t.Speeds.slowNode)
		if len(fast) > 0 && v.Rank(fast[0]) == v.Rank(ids[0]) {
			ids = fast
		}
		return ids, "a node with better links"
	}
	if !s.speed.slow() {
		return nil, ""
	}
	unfit := func(id cluster.NodeID) bool { return t.Speeds.slowNode(id) || !t.current(id, g.ID(), g.Applied()) }
	return slices.DeleteFunc(v.Equals(s.cfg.Self, g.ID(), voters), unfit), "a faster node"
}

func (s *steering) steerGroup(v *linkView, g *group.Group) {
	members, err := g.Members()
	if err != nil {
		return
	}
	successors, advantage := s.successors(v, g, votersOf(members))
	if len(successors) == 0 {
		return
	}
	t := s.transfers[g.ID()]
	if t == nil {
		t = &transfer{}
		s.transfers[g.ID()] = t
	}
	now := time.Now()
	if now.Before(t.next) || !t.running.CompareAndSwap(false, true) {
		return
	}
	// The groups spread over the best successors. A retry goes to the next one.
	best := 1
	for best < len(successors) && v.Rank(successors[best]) == v.Rank(successors[0]) {
		best++
	}
	to := successors[(int(g.ID())%best+t.attempts)%len(successors)]
	t.next = now.Add(wait.Backoff{First: s.probeTimeout(), Max: s.probeTimeout() << maxTransferDoublings}.Delay(t.attempts))
	t.attempts++
	s.log.Warn("transferring leadership to "+advantage, event.Leader.Attr(), "group", uint32(g.ID()), "to", to)
	s.wg.Go(func() {
		defer t.running.Store(false)
		ctx, cancel := context.WithTimeout(s.ctx, proposeTimeout)
		defer cancel()
		// Health reports the cause for as long as it lasts.
		if err := g.TransferLeadershipTo(ctx, to); err != nil && s.ctx.Err() == nil {
			s.log.Warn("failed to transfer leadership; will retry", "group", uint32(g.ID()), "to", to, "err", err)
		}
	})
}

// deafTimeouts is how many probe timeouts a leader without heartbeats from a quorum waits for
// its successor.
const deafTimeouts = 6

// patience returns how much longer than usual a node must be unresponsive before this leader
// gives up on it. If the leader gets no heartbeats from a quorum, the fault is probably its own,
// and it is about to be replaced. The caller holds mu.
func (ld *leadership) patience(now time.Time) time.Duration {
	zero, err := ld.groups.group0()
	if err != nil {
		return 0
	}
	members, err := zero.group.Members()
	heard := func(id cluster.NodeID) bool {
		w := ld.watcher.nodes[id]
		return id == ld.cfg.Self || w == nil || now.Sub(w.last) <= ld.cfg.TakeoverAfter/2
	}
	if err != nil || healthyQuorum(members, heard) != nil {
		return 0
	}
	return deafTimeouts * ld.probeTimeout()
}
