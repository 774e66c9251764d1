package vfs

import (
	"context"
	"errors"
	"sync/atomic"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm"
	"github.com/hawserfs/hawser/cluster/fsm/volume"
	"github.com/hawserfs/hawser/internal/ioqueue"
	"github.com/hawserfs/hawser/internal/optrace"
	"github.com/hawserfs/hawser/vfs/writer"
)

// A proposer executes this front-end's commands in a volume, and notices when its writer is
// fenced.
type proposer struct {
	*env
	replica  *replica
	quotaLog *quotaLog

	writer   *writer.Writer
	fencedID atomic.Uint32 // the last session known to be fenced
	leasedID atomic.Uint32 // the last session that FrontEnd.AwaitLease has confirmed
}

// leasedSession returns the writer session for a client's change.
//
// A takeover fences only the sessions that are open at the time. A request that stalled
// across it could use a later one, and undo what its client has since done elsewhere.
// So the serving lease must hold after a session has opened: any takeover then fences it.
func (p *proposer) leasedSession(r *Request) (*writer.Session, error) {
	defer r.trace.Enter(r.trace.Enter(optrace.Raft))
	s, err := p.writer.Session(r.ctx)
	if err != nil || p.leasedID.Load() == uint32(s.ID()) {
		return s, err
	}
	r.trace.Enter(optrace.Queue)
	if !p.cfg.FrontEnd.AwaitLease(r.ctx) {
		return nil, cluster.EAGAIN.Errorf("the front-end has no serving lease")
	}
	p.leasedID.Store(uint32(s.ID()))
	return s, nil
}

// propose executes a command for r. It returns EAGAIN if the command had no effect because this
// front-end was fenced. It does not retry, because the client may have made newer changes
// through another node.
func (p *proposer) propose(r *Request, b fsm.Body) ([]byte, error) {
	s, err := p.leasedSession(r)
	if err != nil {
		return nil, err
	}
	body, _, err := p.proposeBy(s, r, b)
	if errors.Is(err, cluster.EFENCED) {
		err = cluster.EAGAIN
	}
	return body, err
}

// proposeBy executes a command of session s, for r.
func (p *proposer) proposeBy(s *writer.Session, r *Request, b fsm.Body) ([]byte, uint64, error) {
	return p.proposeFrom(s, r, &fsm.Origin{}, b)
}

// proposeFrom executes a command of session s with an origin, for r.
func (p *proposer) proposeFrom(s *writer.Session, r *Request, o *fsm.Origin, b fsm.Body) ([]byte, uint64, error) {
	defer r.trace.Enter(r.trace.Enter(optrace.Raft))
	index, body, err := s.ProposeFrom(ioqueue.WithUser(r.ctx, r.user()), o, b)
	p.noteOutcome(s, r, b, index, err)
	if !o.IsZero() {
		p.replica.unapplied.add(r.origin, index, p.Group.Applied())
	}
	if errors.Is(err, cluster.EFENCED) {
		return nil, 0, err
	}
	return body, index, err
}

// noteJoined records that the command at a log index has executed c together with other calls.
func (p *proposer) noteJoined(c *call, index uint64) {
	c.r.changed(p.ID, index)
	if !c.origin.IsZero() {
		p.replica.unapplied.add(c.r.origin, index, p.Group.Applied())
	}
}

// noteOutcome updates the front-end with the outcome of a command of session s.
func (p *proposer) noteOutcome(s *writer.Session, r *Request, b fsm.Body, index uint64, err error) {
	if errors.Is(err, cluster.EDQUOT) {
		p.quotaLog.refused(r, p.View.ChargedInode(b))
	}
	if errors.Is(err, cluster.EFENCED) {
		p.fenced(s)
	} else if index > 0 {
		p.replica.executed(index)
		r.changed(p.ID, index)
	}
}

// publishLowWater sends a command without effect if the session has finished unused blobs since
// its last command. Only commands carry the low-water mark, and the garbage collector keeps a
// blob until the mark has passed it, so an idle front-end would otherwise hold that space.
// Repair needs the mark too, before it adds a blob's missing copy on a slow store.
func (p *proposer) publishLowWater(ctx context.Context) error {
	s := p.writer.Current()
	if s == nil || s.Fenced() || s.LowWater() == 0 {
		return nil
	}
	recorded, known := fsm.LoadWriter(p.View.Reader, s.ID())
	for n, end := recorded.LowWater, s.LowWater(); known && n < end; n++ {
		if b, used := p.View.StoredBlob(cluster.MakeBlobID(s.ID(), n)); used && !p.awaitsSlowStore(b.Set) {
			continue
		}
		_, _, err := p.proposeBy(s, upkeepRequest(ctx), volume.ReleaseUnlinked{})
		return jobError(err)
	}
	return nil
}

// awaitsSlowStore reports whether a replica set lacks a member while some store is slow.
func (p *proposer) awaitsSlowStore(id cluster.ReplicaSetID) bool {
	set, _ := p.View.ReplicaSet(id)
	return len(set.Members) < int(set.Copies) && p.cfg.Blobs.HasSlowStore()
}

// fenced ends session s, and reports that once.
func (p *proposer) fenced(s *writer.Session) {
	s.Fence()
	if p.fencedID.Swap(uint32(s.ID())) != uint32(s.ID()) {
		if p.base.Err() != nil {
			return // the volume is not served any more
		}
		p.cfg.Logger.Warn("writer fenced", "volume", p.Name, "writer", s.ID())
		p.cfg.FrontEnd.Fenced(p.ID)
	}
}
