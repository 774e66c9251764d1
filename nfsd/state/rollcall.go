package state

import (
	"cmp"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/vfs"
)

// A front-end of release 0.4 can hold a roll call, in which one client reclaims all its state under a new id.
// This release begins none, but can take over a client whose record shows one of these steps:
//
//   - The client is summoned. The roll call is then cancelled, and the client keeps its id. It may have been told
//     already that this id is stale, so it may reclaim until it sends RECLAIM_COMPLETE.
//   - The client has its new id, whose record names the old one as its predecessor. All state of the predecessor
//     stays in force while the client reclaims, and RECLAIM_COMPLETE releases it.

// cancelRollCall lets a summoned client that is being loaded go on. Its record must be stored again.
func (c *Client) cancelRollCall() {
	c.complete, c.reclaims = false, false
	c.changes++
}

// AnswersRollCall reports whether c may reclaim without a grace period, because all its state is still in force.
func (m *Manager) AnswersRollCall(c *Client) bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	return c.summoned && !c.complete || c.inRollCall()
}

// inRollCall reports whether c is reclaiming the state of a predecessor.
func (c *Client) inRollCall() bool { return c.Predecessor() != 0 }

// holder returns the client that is responsible for the state of a client id, or nil. m.mu is held.
func (m *Manager) holder(id uint64) *Client { return cmp.Or(m.clients[id], m.successors[id]) }

// RollCallPending reports whether the state of a client id is about to be settled by a roll call.
func (m *Manager) RollCallPending(id uint64, now cluster.Time) bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	c := m.holder(id)
	return c != nil && c.inRollCall() && !m.lapsed(c, now)
}

// AnyRollCall returns the id of a live client that is in a roll call, or 0.
func (m *Manager) AnyRollCall(now cluster.Time) (id uint64) {
	m.mu.Lock()
	defer m.mu.Unlock()
	for _, c := range m.successors {
		if !m.lapsed(c, now) {
			id = max(id, c.ID)
		}
	}
	return id
}

// Predecessor returns the id whose state c is reclaiming in a roll call, or 0.
func (c *Client) Predecessor() uint64 { return c.predecessor.Load() }

// PredecessorOf is Client.Predecessor for a client record. It returns 0 if the record is unreadable.
func PredecessorOf(r vfs.ClientRecord) uint64 {
	c, _, _, err := decode(r.ID, r.Record)
	if err != nil {
		return 0
	}
	return c.Predecessor()
}

// EndRollCall notes that c's predecessor has been released. That had no file open here, so the result is nil.
func (m *Manager) EndRollCall(c *Client) []vfs.File {
	m.mu.Lock()
	defer m.mu.Unlock()
	delete(m.successors, c.predecessor.Swap(0))
	c.changes++
	return nil
}
