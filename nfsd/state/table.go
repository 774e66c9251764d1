package state

import (
	"sync"

	"github.com/hawserfs/hawser/nfsd/proto"
	"github.com/hawserfs/hawser/vfs"
)

// A stateEntry is the part that an Open and a Lock have in common. A stateid refers to one.
type stateEntry struct {
	other   vfs.StateID
	client  *Client
	file    vfs.File
	seq     uint32 // under client.mu
	unknown bool   // only the client knows seq, after a failover; under client.mu
	// continued is set if a previous front-end may have issued seqids for this stateid. The client
	// can then have a higher one than seq, which an older request in flight may have set.
	continued bool
	// idle is set if the state was restored and the client has not used it since. The client may
	// have released it before the failover; see Client.busy. Under client.mu.
	idle bool
	open *Open // the open itself, or the one that the locks belong to
	lock *Lock // nil for an open
}

const tableShards = 64

// table indexes opens and lock states by stateid.
type table struct {
	shards [tableShards]struct {
		mu sync.RWMutex
		m  map[vfs.StateID]*stateEntry
		_  [24]byte // keeps shards on separate cache lines
	}
}

func shardOf(o vfs.StateID) int { return int(o[nonceAt] % tableShards) }

func (t *table) get(o vfs.StateID) *stateEntry {
	s := &t.shards[shardOf(o)]
	s.mu.RLock()
	h := s.m[o]
	s.mu.RUnlock()
	return h
}

// put indexes h under o, which is its current or an earlier stateid.
func (t *table) put(o vfs.StateID, h *stateEntry) {
	s := &t.shards[shardOf(o)]
	s.mu.Lock()
	if s.m == nil {
		s.m = make(map[vfs.StateID]*stateEntry)
	}
	s.m[o] = h
	s.mu.Unlock()
}

func (t *table) drop(o vfs.StateID) {
	s := &t.shards[shardOf(o)]
	s.mu.Lock()
	delete(s.m, o)
	s.mu.Unlock()
}

// find looks up a stateid of c. c.mu is held. A stateid of another client or of released state
// yields BAD_STATEID, never STALE_STATEID, from which NFSv4.1 clients cannot recover.
func (m *Manager) find(c *Client, sid Stateid) (*stateEntry, proto.Status) {
	h := m.table.get(sid.Other)
	switch {
	case c.dead:
		return nil, proto.ErrExpired
	case h == nil && c.mayHaveIssued(sid.Other):
		return nil, Unknown
	case h == nil || h.client != c:
		return nil, proto.ErrBadStateid
	case h.open.unconfirmed: // RFC 7530 §16.18.5
		return nil, proto.ErrBadStateid
	}
	h.idle, h.open.idle = false, false
	switch {
	case sid.Other != h.other: // a stateid from before the failover
		return h, proto.OK
	case sid.Seq == 0: // 0 means the current seqid
		return h, proto.OK
	case h.unknown: // trust the client's seqid, unless the record has a later one
		if h.lock != nil || !h.open.overtaken(sid) {
			h.seq, h.unknown = sid.Seq, false
		}
		return h, proto.OK
	case sid.Seq == h.seq:
		return h, proto.OK
	case older(sid.Seq, h.seq):
		return nil, proto.ErrOldStateid
	case h.continued:
		// An NFSv4.0 client goes on with the seqid of the latest OPEN, even if that is lower.
		if h.lock != nil || !h.open.given || c.v40() == nil {
			h.seq = sid.Seq
		}
		return h, proto.OK
	}
	return nil, proto.ErrBadStateid
}

// findOn is like find, but requires the stateid to belong to f.
func (m *Manager) findOn(c *Client, sid Stateid, f vfs.File) (*stateEntry, proto.Status) {
	h, st := m.find(c, sid)
	if st == proto.OK && h.file != f {
		return nil, proto.ErrBadStateid
	}
	return h, st
}

func (h *stateEntry) stateid() Stateid { return Stateid{Seq: h.seq, Other: h.other} }

// farSeq exceeds any seqid that a previous front-end can have issued.
const farSeq = 1 << 28

// bump advances h's seqid, skipping 0 (RFC 8881 §8.2.2).
func (h *stateEntry) bump() {
	if h.unknown {
		h.seq, h.unknown = farSeq, false
	}
	if h.seq++; h.seq == 0 {
		h.seq = 1
	}
}

// Test returns the result of TEST_STATEID for a stateid (RFC 8881 §18.48). An open or lock
// stateid that has not been restored after a failover counts as valid: the operation names no
// file to restore it from, and a failover loses no such state. NoteUnrestorable and Open.refuse
// describe the exceptions.
func (m *Manager) Test(c *Client, sid Stateid) proto.Status {
	c.mu.Lock()
	defer c.mu.Unlock()
	if sid.Kind() == KindDelegation {
		return m.testDelegation(c, sid)
	}
	h, st := m.find(c, sid)
	if st == Unknown && sid.Kind() == KindOpen || st == proto.OK && h.lock == nil && h.other != sid.Other {
		c.reopens = true
	}
	if st == Unknown {
		switch sid.Kind() {
		case KindOpen, KindLock, KindCreate:
			if !c.unrestorable[sid.Other] {
				return proto.OK
			}
		}
		return proto.ErrBadStateid
	}
	if st == proto.OK && h.lock == nil && h.open.lostWrite {
		return proto.ErrBadStateid
	}
	return st
}

// CheckIO checks the stateid of a READ, WRITE or other use of a file's data. access is
// proto.ShareAccessRead or proto.ShareAccessWrite. It returns OPENMODE if the open lacks that
// access, and may return Unknown.
//
// If other is true, uid is not known to have opened the file with that access. A stateid is not
// secret, so the caller must then check the user's permission.
func (m *Manager) CheckIO(c *Client, sid Stateid, f vfs.File, access, uid uint32) (other bool, st proto.Status) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if sid.Kind() == KindDelegation {
		return m.ioByDelegation(c, sid, f, access, uid)
	}
	h, st := m.findOn(c, sid, f)
	if st != proto.OK {
		return false, st
	}
	o := h.open
	if o.access&access == 0 {
		return false, o.refuse(access)
	}
	return !o.users.allow(uid, access), proto.OK
}
