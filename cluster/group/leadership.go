package group

import (
	"context"
	"errors"
	"time"

	"github.com/hashicorp/raft"
	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/internal/event"
	"github.com/hawserfs/hawser/internal/wait"
)

// A leadership is this node's view of who leads the group.
type leadership struct {
	leader  cluster.NodeID // "" if not known
	last    cluster.NodeID // the leader, or the previous one while there is none
	self    bool           // this node leads
	changed chan struct{}  // closed when this view is replaced
}

// A service is a term in which this node leads and may answer reads.
type service struct {
	term    uint64
	barrier uint64 // index of the term's barrier
	floor   uint64 // applied index after the barrier
}

// readIndex returns the applied index that covers the log up to index. The barrier and some
// earlier entries never reach the state machine, so Applied may never equal their indexes. The
// floor covers them instead.
func (s *service) readIndex(index uint64) uint64 {
	if index <= s.barrier {
		return s.floor
	}
	return index
}

// Leader returns the leader as far as this node knows.
func (g *Group) Leader() (cluster.NodeID, bool) {
	_, id := g.raft.LeaderWithID()
	return cluster.NodeID(id), id != ""
}

// IsLeader reports whether this node leads the group, as far as it knows.
func (g *Group) IsLeader() bool { return g.raft.State() == raft.Leader }

// Watch returns a channel that is closed when the leader changes or the group is closed. To miss
// no change, call Watch before Leader.
func (g *Group) Watch() <-chan struct{} { return g.lead.Load().changed }

// watchLeadership tracks the leader until Close.
func (g *Group) watchLeadership() {
	defer g.wg.Done()
	defer func() { close(g.lead.Load().changed) }()
	for {
		select {
		case <-g.notify:
		case <-g.observe:
		case <-g.ctx.Done():
			return
		}
		g.updateLeadership()
	}
}

// stepDownEvery is the pause between attempts to give up leadership.
const stepDownEvery = 10 * time.Millisecond

// watchLog gives up leadership when the log cannot be written. Raft would notice only at the
// next entry, which may never come.
func (g *Group) watchLog() {
	defer g.wg.Done()
	reported := false
	for {
		pause := g.ctx.Done()
		select {
		case <-g.log.tail.failing():
		case <-pause:
			return
		}
		err := g.log.tail.failure()
		if err != nil && !reported {
			g.cfg.Logger.Error("cannot write the Raft log; giving up leadership until writes succeed", event.Leader.Attr(), "err", err)
		}
		if reported = err != nil; reported && g.IsLeader() {
			g.repeatBarrier() // its failure makes Raft step down
		}
		select {
		case <-time.After(stepDownEvery):
		case <-pause:
			return
		}
	}
}

// commitIndex returns the commit index that may be exposed. On a leader, Raft's own index may
// include entries that its disk or a lease holder lacks.
func (g *Group) commitIndex() uint64 {
	return g.gate.limit(min(g.raft.CommitIndex(), g.log.tail.synced.Load()))
}

// updateLeadership records a change of the leader.
func (g *Group) updateLeadership() {
	_, id := g.raft.LeaderWithID()
	self := g.IsLeader()
	old := g.lead.Load()
	if self {
		g.unserved.Notify()
	}
	if old.leader == cluster.NodeID(id) && old.self == self {
		return
	}
	now := &leadership{leader: cluster.NodeID(id), last: cluster.NodeID(id), self: self, changed: make(chan struct{})}
	if id == "" {
		now.last = old.last
	}
	g.lead.Store(now)
	close(old.changed)
	switch {
	case id == "" && g.cfg.ID == cluster.ClusterGroup: // the only event that a lost quorum causes
		g.cfg.Logger.Info("raft group has no leader", event.Leader.Attr(), "previous", string(now.last))
	case self:
		g.cfg.Logger.Info("raft group has a leader", event.Leader.Attr(), "leader", string(id), "term", g.raft.CurrentTerm())
	case id == "":
		g.cfg.Logger.Debug("raft group has no leader")
	default:
		g.cfg.Logger.Info("raft group has a leader", "leader", string(id), "term", g.raft.CurrentTerm())
	}
}

// barrierRetry is the pause after a barrier was refused, as during a leadership transfer.
const barrierRetry = 10 * time.Millisecond

// serveTerms starts serving reads in each term in which this node leads, until the group is
// closed. It first commits a barrier, so that everything acknowledged in earlier terms is applied
// here. No barrier may follow that of the current service: the state machine never sees barriers,
// so a read index that pointed at one would not be reached. Only this goroutine appends them.
func (g *Group) serveTerms() {
	for {
		select {
		case <-g.unserved:
		case <-g.ctx.Done():
			return
		}
		for term := g.raft.CurrentTerm(); g.leads(term) && !g.serves(term); term = g.raft.CurrentTerm() {
			index, err := g.barrier()
			if s := (&service{term: term, barrier: index, floor: g.Applied()}); err == nil && g.leads(term) {
				g.serving.Store(s)
			} else if !wait.Sleep(g.ctx, barrierRetry) {
				return
			}
		}
	}
}

// repeatBarrier suspends reads until another barrier has committed. It does not block.
func (g *Group) repeatBarrier() {
	g.serving.Store(nil)
	g.unserved.Notify()
}

func (g *Group) serves(term uint64) bool {
	s := g.serving.Load()
	return s != nil && s.term == term
}

// leads reports whether this node leads in term. Terms only grow, so a node that led in term
// earlier has led without interruption since.
func (g *Group) leads(term uint64) bool {
	return g.raft.State() == raft.Leader && g.raft.CurrentTerm() == term
}

// TransferLeadership hands leadership to another voter. A node that does not
// lead returns EAGAIN.
func (g *Group) TransferLeadership(ctx context.Context) error {
	members, err := g.Members()
	if err != nil {
		return err
	}
	voters := 0
	for _, m := range members {
		if m.Voter {
			voters++
		}
	}
	if voters < 2 {
		return errors.New("there is no other voter to lead the group")
	}
	return await(ctx, &g.wg, func() error { return raftError(g.raft.LeadershipTransfer().Error()) })
}
