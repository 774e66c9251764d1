package state

import (
	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/internal/mutation"
	"github.com/hawserfs/hawser/vfs"
)

// The record of a plain open is deleted shortly after the reply to its CLOSE. Before that reply, a witness stores a
// LateClose. If a crash loses the deletion, the witness has the next front-end repeat it.
//
// Nothing else tells such a record from that of an idle file. If the LateClose is lost too, as when all nodes lose
// power, the file therefore stays open, which is always safe: the record holds no lock, and can only delay a seal, a
// rule, a deny mode or the freeing of the file. It ends with its client, or when an administrator closes the file.
//
// The client is never asked. The protocol's only question is a reclaim of all its state, and Linux gives up
// every lock whose reclaim fails, as it does in a volume that has moved or for a user without a Kerberos ticket.

// MayBeClosed reports whether the record s can outlast the reply to the CLOSE of its open.
func MayBeClosed(s *vfs.State) bool {
	return s.Kind == vfs.StateOpen && s.Deny == 0 && s.Access&vfs.ShareWrite != 0 && !cluster.IsNLMClient(s.Client) && seqRecorded(s.Other)
}

// mayCloseLate reports whether the CLOSE of o need not wait for the deletion of its record. A lost close can need
// an administrator, so this is only for a client without write delegations or layouts. c.mu is held.
func (c *Client) mayCloseLate(o *Open) bool {
	record := o.record()
	plain := MayBeClosed(&record) && o.with != 0 && o.without == 0 && len(o.before) == 0 && !o.locked
	return plain && !c.Delegating(true) && c.layouts.Load() == 0
}

// A LateClose proves that a client has closed an open. Witnesses store its fields in this order.
type LateClose struct {
	Volume       vfs.VolumeID
	Ino          vfs.Ino
	Gen          uint32
	Client       uint64
	Epoch        uint32 // of the client's identity, at the CLOSE
	Other        vfs.StateID
	Seq, Request uint32 // as in the open's record
}

// lateClose returns the LateClose of o. c.mu is held.
func (m *Manager) lateClose(o *Open) LateClose {
	return LateClose{
		Volume: o.file.Volume, Ino: o.file.Ino, Gen: o.file.Gen, Client: o.client.ID, Epoch: m.cfg.Epoch,
		Other: o.other, Seq: o.last.seq, Request: o.last.request,
	}
}

// Ends reports whether a record with this stateid, seqid and request is that of the closed open. If the owner opens the file
// again while the record is there, the next front-end continues the stateid, and records a higher seqid before it replies.
func (l *LateClose) Ends(other vfs.StateID, seq, request uint32) bool {
	bothFirst := seq <= 1 && l.Seq <= 1 // a first seqid need not be recorded
	sameIssue := bothFirst || seq == l.Seq && request == l.Request
	return other == l.Other && (sameIssue || mutation.CloseSparesReopen.Broken())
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
