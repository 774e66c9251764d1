package state

import (
	"time"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/vfs"
)

// The record of a plain open is deleted shortly after the reply to its CLOSE. A crash can lose that, and the
// next front-end cannot tell such a record from that of an idle file. So it treats the file as open, which is
// always safe: the record holds no lock, and can only delay a seal, a rule, a deny mode or the freeing of the
// file. It ends with its client, when an administrator closes the file, or when a seal or a rule needs the
// file and the open is Unclaimed.
//
// The client is never asked. The protocol's only question is a reclaim of all its state, and Linux gives up
// every lock whose reclaim fails, as it does in a volume that has moved or for a user without a Kerberos ticket.

// MayBeClosed reports whether the record s can outlast the reply to the CLOSE of its open.
func MayBeClosed(s *vfs.State) bool {
	return s.Kind == vfs.StateOpen && s.Deny == 0 && s.Access&vfs.ShareWrite != 0 && !cluster.IsNLMClient(s.Client) && seqRecorded(s.Other)
}

// mayCloseLate reports whether the CLOSE of o need not wait for the deletion of its record. A lost close can need
// an administrator, so this is only for a client without write delegations, layouts or moved state. c.mu is held.
func (c *Client) mayCloseLate(o *Open) bool {
	record := o.record()
	plain := MayBeClosed(&record) && o.with != 0 && o.without == 0 && len(o.before) == 0 && !o.locked
	return plain && !c.Delegating(true) && c.layouts.Load() == 0 && !c.Migrated()
}

// minUnclaimed is twice the time for which Linux caches a write by default.
const minUnclaimed = cluster.Time(time.Minute)

// Unclaimed reports whether c has not used an open since this front-end took c over, although that was a lease
// and minUnclaimed ago, and c has been in contact. A client would have sent its cached writes by then.
func (m *Manager) Unclaimed(c *Client, other vfs.StateID, now cluster.Time) bool {
	patience := max(m.cfg.Lease, minUnclaimed)
	if !c.loaded || now < c.loadedAt+patience || !c.RenewedSince(c.loadedAt+patience/2) {
		return false
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	h := m.table.get(other)
	if h == nil {
		return true
	}
	return h.client == c && h.open != nil && h.open.idle && h.open.unknown // Learn has restored it along with another open
}

// HasLockState reports whether c has a lock state on f. That includes one whose first LOCK is in progress.
func (c *Client) HasLockState(f vfs.File) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, l := range c.locks {
		if l.file == f {
			return true
		}
	}
	return false
}

// ForgetOpen drops the open of f whose record an administrator has deleted, and reports whether c had that open
// here. The caller holds the same exclusion as for PlanClose, and has checked HasLockState.
func (m *Manager) ForgetOpen(c *Client, f vfs.File, other vfs.StateID) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	h := m.table.get(other)
	if c.dead || h == nil || h.client != c || h.file != f || h.open == nil {
		return false
	}
	m.forget(h.open)
	delete(c.opens, h.open.key)
	return true
}
