package state

import (
	"github.com/hawserfs/hawser/nfsd/proto"
	"github.com/hawserfs/hawser/vfs"
)

// A Lesson is the persisted state of a file, from which Learn restores opens and locks.
type Lesson struct {
	File   vfs.File
	States []vfs.State // of all clients
	Locks  []vfs.Lock  // of the client being restored
}

// Learn restores the opens and locks that a client held on a file before it was taken over. If sid is
// the authentic stateid of a read-only open, which has no record, Learn restores that open too. It
// returns the number of new opens, and the caller must hold the file open once for each.
func (m *Manager) Learn(c *Client, l *Lesson, sid Stateid) (opens int) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.dead || !c.loaded {
		return 0
	}
	for i := range l.States {
		s := &l.States[i]
		if s.Client != c.ID || s.Kind != vfs.StateOpen || m.table.get(s.Other) != nil {
			continue
		}
		h, _ := m.opener(c, s.Owner, l.File)
		if len(s.Owner) == 0 { // recorded after an earlier takeover, when its owner was unknown
			h = c.openOf(s.Other, l.File)
		}
		if m.restoreOpen(c, h, l.File, s.Other, uint32(s.Access), uint32(s.Deny), s.Owner, true) {
			opens++
		}
		// Of several stateids, the client most likely uses one whose seqid is recorded, then one
		// through which it holds a lock, and then one that has a record.
		if o := m.table.get(s.Other).open; o.unknown && (s.Seq != 0 || o.with == 0) {
			o.rename(s.Other)
			o.restored = issue{s.Seq, s.Request}
			o.last = o.restored
		}
	}
	for i := range l.States {
		s := &l.States[i]
		if s.Client != c.ID || s.Kind != vfs.StateLock || len(s.Owner) < len(s.Other) || m.table.get(s.Other) != nil {
			continue
		}
		parent := vfs.StateID(s.Owner)
		if m.table.get(parent) == nil {
			if o := c.openOf(parent, l.File); o != nil {
				m.restoreOpen(c, o, l.File, parent, 0, 0, nil, false) // the open has had a new stateid since
			} else if m.revive(c, parent, l.File) {
				opens++
			}
		}
		h := m.table.get(parent)
		if h == nil || h.client != c || h.file != l.File || h.lock != nil {
			continue
		}
		o := h.open
		if held := m.restoreLock(c, o, s, l.Locks); held && o.unknown && o.last.seq == 0 {
			o.rename(parent)
		}
	}
	if sid != (Stateid{}) && m.table.get(sid.Other) == nil && sid.Kind() == KindOpen && m.genuine(c, sid.Other, l.File) {
		if m.revive(c, sid.Other, l.File) {
			opens++
		}
	}
	return opens
}

// mayHaveIssued reports whether another front-end may have given a stateid to c.
func (c *Client) mayHaveIssued(o vfs.StateID) bool { return c.loaded && otherSlot(o) == c.Slot }

// openOf returns the open of f whose owner was given a stateid, or nil. c.mu is held.
func (c *Client) openOf(other vfs.StateID, f vfs.File) *Open {
	return c.opens[openKey{[3]byte(other[ownerAt:macAt]), f}]
}

// revive restores a read-only open from its stateid. Any further access would have had a record,
// so it has been given up. revive reports whether the open is new, rather than an earlier
// stateid of an existing one. c.mu is held.
func (m *Manager) revive(c *Client, other vfs.StateID, f vfs.File) bool {
	access := otherAccess(other) & proto.ShareAccessRead
	if access == 0 {
		return false
	}
	o := c.openOf(other, f)
	return m.restoreOpen(c, o, f, other, access, 0, nil, false)
}

// restoreOpen creates an open that another front-end granted, and returns true. If o is not nil,
// it adds the stateid and its access to o instead. c.mu is held.
func (m *Manager) restoreOpen(c *Client, o *Open, f vfs.File, other vfs.StateID, access, deny uint32, owner []byte, recorded bool) bool {
	if o != nil {
		m.shares.force(f, o.access, o.deny, o.access|access, o.deny|deny)
		o.access, o.deny = o.access|access, o.deny|deny
		e := earlier{other: other}
		if recorded {
			e.with, e.without = access, deny
		}
		o.before = append(o.before, e)
		m.table.put(other, &o.stateEntry)
		return false
	}
	k := openKey{[3]byte(other[ownerAt:macAt]), f}
	if len(owner) > 0 {
		_, k = m.opener(c, owner, f)
	}
	m.shares.force(f, 0, 0, access, deny)
	o = &Open{key: k, owner: string(owner), named: len(owner) > 0, access: access, deny: deny, asked: anyModes, inherits: true}
	o.stateEntry = stateEntry{other: other, client: c, file: f, unknown: true, continued: true, idle: true, open: o}
	if recorded {
		o.with, o.without = access, deny
	}
	m.enter(o)
	return true
}

// restoreLock restores a lock state of o, and reports whether its owner holds a range. c.mu is
// held.
func (m *Manager) restoreLock(c *Client, o *Open, s *vfs.State, locks []vfs.Lock) (held bool) {
	o.locked = true
	l := &Lock{
		key: lockKey{o, s.Digest}, owner: string(s.Owner[len(s.Other):]), digest: s.Digest, recorded: true,
	}
	l.stateEntry = stateEntry{other: s.Other, client: c, file: o.file, unknown: true, continued: true, idle: true, open: o, lock: l}
	for i := range locks {
		if locks[i].Owner == s.Digest {
			l.add(span{locks[i].Start, locks[i].End})
		}
	}
	if old := c.locks[l.key]; old != nil {
		// The owner has locked again since the failover. Both stateids refer to its one lock
		// state.
		m.table.put(s.Other, &old.stateEntry)
		old.before = append(old.before, s.Other)
	} else {
		c.addLock(l)
		m.table.put(l.other, &l.stateEntry)
	}
	return len(l.held) > 0
}

// InheritedLock reports whether sid is a lock stateid that a previous front-end gave to c for
// a file in a snapshot. Such locks conflict with nothing and are not recorded, so the stateid
// stays usable without any state. The caller must check the user's permission.
func (m *Manager) InheritedLock(c *Client, sid Stateid, f vfs.File) bool {
	return !f.Live() && c.loaded && sid.Kind() == KindLock && m.table.get(sid.Other) == nil && m.genuine(c, sid.Other, f)
}
