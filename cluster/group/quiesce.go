package group

import (
	"context"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"github.com/hawserfs/hawser/cluster"
)

// For each follower, Raft runs a replication and a heartbeat goroutine, which each send
// a request several times a second. When the follower is up to date and the group idle,
// the transport blocks both, and the node's Heartbeats take over. Raft still sees every
// heartbeat on the follower and every reply on the leader, so its election and step-down
// timers work as before. An append, or anything but a timely positive reply, unblocks both.

// A quiescer holds a leader's links to its idle followers.
type quiescer struct {
	g *Group

	mu    sync.Mutex
	last  uint64 // last index of the latest append
	links map[raft.ServerID]*idleLink
}

// An idleLink stands in for the pipeline to a follower that has the whole log.
type idleLink struct {
	g         *Group
	beat      beat
	replies   chan<- raft.AppendFuture // to Raft
	confirmed atomic.Bool              // Raft has received a reply through this link
	ended     <-chan struct{}
	end       context.CancelFunc
}

// appending ends all links. It runs before Raft can replicate the entries up to last.
func (q *quiescer) appending(last uint64) {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.last = last
	for _, l := range q.links {
		l.end()
	}
	clear(q.links)
}

// holdReplication blocks while shared heartbeats serve a follower that knows s.
// It reports whether it blocked.
func (q *quiescer) holdReplication(id raft.ServerID, s followerState, replies chan<- raft.AppendFuture) bool {
	g := q.g
	// A non-nil serving also shows that Open has finished initializing g.
	if g.serving.Load() == nil {
		return false
	}
	// A change of the configuration is an append, and so ends the link.
	members, err := g.Members()
	voter := slices.Contains(members, Member{ID: cluster.NodeID(id), Voter: true})
	if err != nil || voter && g.cfg.QuiesceOnlyNonVoters {
		return false
	}
	ctx, end := context.WithCancel(g.ctx)
	defer end()
	l := &idleLink{g: g, beat: beat{g.cfg.Channel, s.term, s.index}, replies: replies, ended: ctx.Done(), end: end}
	q.mu.Lock()
	current := s.index == q.last
	if current {
		q.links[id] = l
	}
	q.mu.Unlock()
	if current {
		g.cfg.Heartbeats.carry(route{cluster.NodeID(id), g.cfg.HeartbeatTimeout, voter}, l)
	}
	return current
}

// holdHeartbeat blocks while shared heartbeats reach a follower. It reports whether the
// leadership of term ended meanwhile.
func (q *quiescer) holdHeartbeat(id raft.ServerID, term uint64) (obsolete bool) {
	q.mu.Lock()
	l := q.links[id]
	q.mu.Unlock()
	if l == nil || l.beat.term != term || !l.confirmed.Load() {
		return false
	}
	<-l.ended
	return !q.g.leads(term)
}

// maySend reports whether the member may still assert its leadership.
func (l *idleLink) maySend() bool { return l.g.leads(l.beat.term) && !l.g.layer.mute.active() }

// acknowledge passes the follower's positive reply to Raft, as that to an append of no entries.
// It counts as contact with the follower, and cannot advance a match or commit index.
func (l *idleLink) acknowledge(sent time.Time) {
	term := l.beat.term
	reply := &appendCall{req: &raft.AppendEntriesRequest{Term: term}, resp: raft.AppendEntriesResponse{Term: term, Success: true}, sent: sent}
	select {
	case l.replies <- reply:
		l.confirmed.Store(true)
	default: // Raft has abandoned the pipeline
		l.end()
	}
}

// receiveBeat passes a shared heartbeat to Raft if this member already follows its sender
// and lacks nothing. It therefore never waits for the disk, which would delay other groups.
func (g *Group) receiveBeat(from cluster.NodeID, b beat) bool {
	leader, _ := g.Leader()
	if leader != from || g.raft.State() != raft.Follower || g.raft.CommitIndex() < b.index || g.raft.CurrentTerm() != b.term {
		return false
	}
	reply := make(chan raft.RPCResponse, 1)
	g.trans.answerHeartbeat(raft.RPC{RespChan: reply, Command: followerState{term: b.term}.request(headerOf(from))})
	select {
	case r := <-reply:
		resp, ok := r.Response.(*raft.AppendEntriesResponse)
		return ok && r.Error == nil && resp.Success
	default: // Raft has shut down
		return false
	}
}
