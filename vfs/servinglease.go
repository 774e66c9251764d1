package vfs

import (
	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/internal/optrace"
	"github.com/hawserfs/hawser/vfs/writer"
)

// leasedSession returns the writer session for a client's change.
//
// A takeover fences only the sessions that are open at the time. A request that stalled
// across it could use a later one, and undo what its client has since done elsewhere.
// So the serving lease must hold after a session has opened: any takeover then fences it.
func (m *mount) leasedSession(r *Request) (*writer.Session, error) {
	defer r.trace.Enter(r.trace.Enter(optrace.Raft))
	s, err := m.writer.Session(r.ctx)
	if err != nil || m.leasedID.Load() == uint32(s.ID()) {
		return s, err
	}
	r.trace.Enter(optrace.Queue)
	if await := m.sys.cfg.AwaitLease; await != nil && !await(r.ctx) {
		return nil, cluster.EAGAIN.Errorf("the front-end has no serving lease")
	}
	m.leasedID.Store(uint32(s.ID()))
	return s, nil
}
