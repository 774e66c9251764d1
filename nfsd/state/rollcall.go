package state

import (
	"cmp"
	"maps"
	"slices"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/vfs"
)

// The record of a plain open is deleted shortly after the reply to its CLOSE. A crash can lose that, and
// the next front-end cannot tell such a record from that of an idle file. Only the client knows. So when
// something waits for such a doubtful record, the front-end holds a roll call: for that client alone, it
// acts as if the server had restarted (RFC 8881 §8.4.2.1).
//
//  1. The client is wanted. It gets no more delegations, and returns those that it has.
//  2. It is summoned. Once its record says so, its sessions refuse new requests, and its id is stale.
//     Retransmissions are still answered, so no request executes twice.
//  3. It obtains a new id, whose record names the old one as its predecessor, and reclaims its opens and
//     locks. All state of the predecessor stays in force meanwhile, so nobody else needs a grace period.
//     The new id is given only after a CREATE_SESSION has been refused. Otherwise a new mount through
//     another address could obtain it, and would complete the reclaim without the other mounts' state.
//  4. RECLAIM_COMPLETE releases the predecessor, and with it what the client has not reclaimed.
//
// The status flags of SEQUENCE cannot ask the same question safely. When Linux sees one, it forgets at
// once which opens and locks the server has. It then sends no CLOSE or LOCKU for what its programs
// release before the reclaim, and after a flag for revoked state it takes all its locks for lost.

// MayBeClosed reports whether the record s can outlast the reply to the CLOSE of its open.
func MayBeClosed(s *vfs.State) bool {
	return s.Kind == vfs.StateOpen && s.Deny == 0 && s.Access&vfs.ShareWrite != 0 && !cluster.IsNLMClient(s.Client) && seqRecorded(s.Other)
}

// mayCloseLate reports whether the CLOSE of o need not wait for the deletion of its record. A client with
// write delegations, layouts or state from another pool could lose more in a roll call. c.mu is held.
func (c *Client) mayCloseLate(o *Open) bool {
	record := o.record()
	plain := MayBeClosed(&record) && o.with != 0 && o.without == 0 && len(o.before) == 0 && !o.locked
	return plain && !c.Delegating(true) && c.layouts.Load() == 0 && !c.Migrated() && !c.inRollCall()
}

// SetClosesLate changes c's record to say that a crash may leave the records of files that it has closed.
// It returns false if the record already says so.
func (m *Manager) SetClosesLate(c *Client) (changed bool) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if c.closesLate {
		return false
	}
	c.closesLate = true
	c.changes++
	return true
}

// ClosesLate reports whether the change made by SetClosesLate has been stored.
func (c *Client) ClosesLate() bool { return c.closesLateRecorded.Load() }

// DoubtedClients returns the clients that may have doubtful records.
func (m *Manager) DoubtedClients() (list []*Client) {
	m.mu.Lock()
	defer m.mu.Unlock()
	for _, c := range m.clients {
		if c.doubted {
			list = append(list, c)
		}
	}
	return list
}

// Doubtful reports whether s is an open of c that c may have closed on a previous front-end. Only an OPEN
// for writing or a write ends the doubt, because an OPEN for reading continues the record too.
func (m *Manager) Doubtful(c *Client, s *vfs.State) bool {
	if !c.doubted || s.Client != c.ID || !MayBeClosed(s) {
		return false
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	h := m.table.get(s.Other)
	return h == nil || h.client == c && !h.open.users.anyWrites()
}

// SetWanted begins or cancels the first step of a roll call.
func (c *Client) SetWanted(wanted bool) { c.wanted.Store(wanted) }

// Wanted reports whether c is in the first step of a roll call.
func (c *Client) Wanted() bool { return c.wanted.Load() && !c.refused.Load() }

// inRollCall reports whether c is in any step of a roll call.
func (c *Client) inRollCall() bool {
	return c.wanted.Load() || c.refused.Load() || c.Predecessor() != 0
}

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
	for _, c := range m.clients {
		if c.inRollCall() && !m.lapsed(c, now) {
			id = max(id, c.ID)
		}
	}
	return id
}

// RecallClient starts to recall c's delegations, and reports whether it has none, and knows that.
func (m *Manager) RecallClient(c *Client, now cluster.Time) (none bool) {
	c.mu.Lock()
	all := slices.Collect(maps.Values(c.delegations))
	c.mu.Unlock()
	seals := map[vfs.SealID]bool{}
	for _, d := range all {
		if d.Sealed() {
			seals[d.seal] = true
		} else {
			m.Recall(d.file, nil, All, now)
		}
	}
	for seal := range seals {
		m.recallSealed(c, seal, now)
	}
	return len(all) == 0 && !c.unadopted.Load() && !c.Hides(func() cluster.Time { return now })
}

// BeginDeny admits an OPEN with a deny mode, unless c has been summoned: others could take that mode from it
// while it reclaims. If it returns true, the caller must call EndDeny.
func (m *Manager) BeginDeny(c *Client) bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	if !c.summoned {
		c.denying++
	}
	return !c.summoned
}

// EndDeny notes that an OPEN with a deny mode has ended.
func (m *Manager) EndDeny(c *Client) {
	m.mu.Lock()
	defer m.mu.Unlock()
	c.denying--
	c.denied++
}

// Denials returns the argument for Summon.
func (m *Manager) Denials(c *Client) int {
	m.mu.Lock()
	defer m.mu.Unlock()
	return c.denied
}

// Summon changes c's record for the second step of a roll call. It returns false instead if c may have
// obtained a deny mode since Denials returned denials.
func (m *Manager) Summon(c *Client, denials int) bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	if c.denying > 0 || c.denied != denials {
		return false
	}
	if !c.summoned {
		c.summoned = true
		c.changes++
	}
	return true
}

// succeeds reports whether c is the new id of a client that has been summoned as old.
func (c *Client) succeeds(old *Client) bool {
	return old.refused.Load() && !old.obsolete && old.Verifier == c.Verifier
}

// Succeeds reports whether the unconfirmed client id answers the roll call of the client old.
func (m *Manager) Succeeds(id, old uint64) bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	c, previous := m.clients[id], m.clients[old]
	return c != nil && previous != nil && c.succeeds(previous)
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

// EndRollCall notes that c's predecessor has been released. The caller must close the returned files
// once for each occurrence.
func (m *Manager) EndRollCall(c *Client) (files []vfs.File) {
	m.mu.Lock()
	defer m.mu.Unlock()
	files, c.kept = c.kept, nil
	delete(m.successors, c.predecessor.Swap(0))
	c.changes++
	return files
}
