package state

import (
	"math"
	"slices"

	"github.com/hawserfs/hawser/nfsd/proto"
	"github.com/hawserfs/hawser/vfs"
)

// lockKey identifies a lock state. A lock-owner has one for each open through which it locks.
type lockKey struct {
	open   *Open
	digest vfs.LockOwner
}

// A Lock is a lock state: the byte ranges that a lock-owner holds through one open.
type Lock struct {
	stateEntry
	key      lockKey
	owner    string
	digest   vfs.LockOwner
	recorded bool          // stored with the file; under client.mu
	before   []vfs.StateID // earlier stateids that have records; under client.mu
	held     []span        // sorted and disjoint; under client.mu
	taking   int           // LOCK operations in flight; under client.mu
}

// A lockSet is a set of lock states.
type lockSet map[*Lock]struct{}

// with adds l to s, which may be nil, and returns the set.
func (s lockSet) with(l *Lock) lockSet {
	if s == nil {
		s = lockSet{}
	}
	s[l] = struct{}{}
	return s
}

// addLock enters a lock state under its key, its open and its owner. c.mu is held.
func (c *Client) addLock(l *Lock) {
	c.locks[l.key] = l
	l.open.locks = l.open.locks.with(l)
	c.locksByOwner[l.owner] = c.locksByOwner[l.owner].with(l)
}

// removeLock undoes addLock. c.mu is held.
func (c *Client) removeLock(l *Lock) {
	delete(c.locks, l.key)
	delete(l.open.locks, l)
	delete(c.locksByOwner[l.owner], l)
	if len(c.locksByOwner[l.owner]) == 0 {
		delete(c.locksByOwner, l.owner)
	}
}

// A span is an inclusive range of bytes.
type span struct{ start, end uint64 }

// LockArgs identifies a lock-owner and the open through which it locks.
type LockArgs struct {
	Open   Stateid
	File   vfs.File
	Owner  []byte
	Digest vfs.LockOwner // the owner's id in the file system
	Write  bool          // the open must allow writing, as a write lock needs
	Salt   []byte        // as for NewOther
}

// LockOpen starts a LOCK by an owner that may be new to the open (RFC 8881 §18.10). It returns
// the owner's lock state, creating it if necessary. The state cannot be freed until Locked or
// Refused ends the LOCK.
func (m *Manager) LockOpen(c *Client, a *LockArgs) (*Lock, proto.Status) {
	c.mu.Lock()
	defer c.mu.Unlock()
	o, st := m.findOpen(c, a.Open, a.File)
	if st != proto.OK {
		return nil, st
	}
	if st := o.lockable(a.Write); st != proto.OK {
		return nil, st
	}
	k := lockKey{o, a.Digest}
	other := m.NewOther(c, KindLock, o.access, a.Owner, a.File, a.Salt)
	if l := c.locks[k]; l != nil {
		l.idle = false
		if l.unknown && (l.other == other || len(l.held) == 0) {
			// Unless this is a retry, the client has freed the restored stateid, and the deletion
			// of its record may still be in flight. The lock needs a record of its own.
			if l.other != other {
				l.recorded = slices.Contains(l.before, other)
				l.rename(other)
				m.table.put(other, &l.stateEntry)
			}
			l.seq, l.unknown = 0, false
		}
		l.taking++
		return l, proto.OK
	}
	if len(c.opens)+len(c.locks) >= m.cfg.MaxHoldings {
		return nil, proto.ErrDelay
	}
	l := &Lock{key: k, owner: string(a.Owner), digest: a.Digest, taking: 1}
	o.locked = true
	l.stateEntry = stateEntry{other: other, client: c, file: a.File, open: o, lock: l}
	c.addLock(l)
	m.table.put(l.other, &l.stateEntry)
	return l, proto.OK
}

// rename changes the lock state's current stateid, possibly to an earlier one. c.mu is held.
func (l *Lock) rename(to vfs.StateID) {
	l.before = append(slices.DeleteFunc(l.before, func(id vfs.StateID) bool { return id == to }), l.other)
	l.other = to
}

// follow makes sid the lock state's current stateid. A crash can leave the record of a freed
// stateid beside that of its successor, and Linux repeats a LOCK for as long as the reply has
// another stateid than the request. c.mu is held.
func (l *Lock) follow(sid Stateid) {
	if sid.Other != l.other {
		l.rename(sid.Other)
		l.seq, l.unknown, l.recorded = sid.Seq, sid.Seq == 0, true
	}
}

// siblings returns the lock states that l's owner has through other opens of the file. The file
// system knows only the owner of a range, so Learn gives it to all of them. c.mu is held.
func (m *Manager) siblings(l *Lock) (all []*Lock) {
	if !l.client.loaded {
		return nil
	}
	for _, o := range m.clientOpens(l.client, l.file) {
		if s := l.client.locks[lockKey{o, l.digest}]; s != nil && s != l {
			all = append(all, s)
		}
	}
	return all
}

// heldAlone returns the ranges that end with l. c.mu is held.
func (m *Manager) heldAlone(l *Lock) []span {
	rest := Lock{held: l.held}
	for _, s := range m.siblings(l) {
		for _, r := range s.held {
			rest.sub(r)
		}
	}
	return rest.held
}

func (o *Open) lockable(write bool) proto.Status {
	need := uint32(proto.ShareAccessRead)
	if write {
		need = proto.ShareAccessWrite
	}
	if o.access&need == 0 && (write || !o.inherits) {
		return o.refuse(need)
	}
	return proto.OK
}

// LockMore is like LockOpen, but takes the stateid of an existing lock state.
func (m *Manager) LockMore(c *Client, sid Stateid, f vfs.File, write bool) (*Lock, proto.Status) {
	c.mu.Lock()
	defer c.mu.Unlock()
	h, st := m.findOn(c, sid, f)
	switch {
	case st != proto.OK:
		return nil, st
	case h.lock == nil:
		return nil, proto.ErrBadStateid
	}
	if st := h.open.lockable(write); st != proto.OK {
		return nil, st
	}
	h.lock.follow(sid)
	h.lock.taking++
	return h.lock, proto.OK
}

// LockFind finds the lock state of a LOCKU.
func (m *Manager) LockFind(c *Client, sid Stateid, f vfs.File) (*Lock, proto.Status) {
	c.mu.Lock()
	defer c.mu.Unlock()
	h, st := m.findOn(c, sid, f)
	switch {
	case st != proto.OK:
		return nil, st
	case h.lock == nil:
		return nil, proto.ErrBadStateid
	}
	h.lock.follow(sid)
	return h.lock, proto.OK
}

// Owner returns the client's name for the lock-owner.
func (l *Lock) Owner() string { return l.owner }

// Digest returns the lock-owner's id in the file system.
func (l *Lock) Digest() vfs.LockOwner { return l.digest }

// maxStateOwner is the longest Owner of a vfs.State, in bytes.
const maxStateOwner = 1024

// Record returns the state to store with the first lock, or nil if it is already stored. Its
// Owner is the "other" field of the open's stateid, followed by the lock-owner.
func (l *Lock) Record() *vfs.State {
	c := l.client
	c.mu.Lock()
	defer c.mu.Unlock()
	if l.recorded {
		return nil
	}
	owner := append(append(make([]byte, 0, len(l.open.other)+len(l.owner)), l.open.other[:]...), l.owner...)
	return &vfs.State{
		Other: l.other, Kind: vfs.StateLock, Client: c.ID, Access: uint8(l.open.access),
		Owner: owner[:min(len(owner), maxStateOwner)], Digest: l.digest,
	}
}

// Locked notes that the file system has granted [start, end] and stored the result of Record. It
// returns EXPIRED or BAD_STATEID if the state was dropped meanwhile, and the caller must then
// release the range.
func (m *Manager) Locked(l *Lock, start, end uint64) (Stateid, proto.Status) {
	return m.relock(l, span{start, end}, 1, (*Lock).add)
}

// Unlocked records that [start, end] was released.
func (m *Manager) Unlocked(l *Lock, start, end uint64) (Stateid, proto.Status) {
	return m.relock(l, span{start, end}, 0, func(l *Lock, s span) {
		l.sub(s)
		for _, sibling := range m.siblings(l) {
			sibling.sub(s)
		}
	})
}

func (m *Manager) relock(l *Lock, s span, took int, change func(*Lock, span)) (Stateid, proto.Status) {
	c := l.client
	c.mu.Lock()
	defer c.mu.Unlock()
	l.taking -= took
	switch {
	case c.dead:
		return Stateid{}, proto.ErrExpired
	case c.locks[l.key] != l:
		return Stateid{}, proto.ErrBadStateid
	}
	change(l, s)
	l.recorded = true
	l.bump()
	return l.stateid(), proto.OK
}

// Refused ends a LOCK that was denied. It drops the lock state unless that has a record, which
// only CLOSE or the release of the state deletes. A state without any record has never held a range,
// and its stateid was never sent.
func (m *Manager) Refused(l *Lock) {
	c := l.client
	c.mu.Lock()
	defer c.mu.Unlock()
	l.taking--
	if l.taking == 0 && !l.recorded && len(l.before) == 0 && c.locks[l.key] == l {
		m.table.drop(l.other)
		c.removeLock(l)
	}
}

// Free executes FREE_STATEID (RFC 8881 §18.38): it drops a lock state that has no locks, or a
// revoked delegation. The caller must delete the records in drop from f.
//
// Free also returns LOCKS_HELD while a LOCK is in flight. Linux frees a lock-owner's stateid
// asynchronously after the last unlock, and the owner may lock again meanwhile. If that LOCK
// failed with BAD_STATEID, Linux would start state recovery.
func (m *Manager) Free(c *Client, sid Stateid) (f vfs.File, drop []vfs.StateID, st proto.Status) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if sid.Kind() == KindDelegation {
		return f, nil, m.freeDelegation(c, sid)
	}
	h, st := m.find(c, sid)
	switch {
	case st != proto.OK:
		return f, nil, st
	case h.lock == nil || len(h.lock.held) > 0 || h.lock.taking > 0:
		return f, nil, proto.ErrLocksHeld
	}
	l := h.lock
	drop = l.before
	if l.recorded {
		drop = append(drop, l.other)
	}
	m.forgetLock(l)
	c.removeLock(l)
	return l.file, drop, proto.OK
}

// forgetLock takes a lock state out of the table.
func (m *Manager) forgetLock(l *Lock) {
	m.table.drop(l.other)
	for _, id := range l.before {
		m.table.drop(id)
	}
}

// add marks s as held, merging it with overlapping and adjacent spans.
func (l *Lock) add(s span) {
	i := 0
	for i < len(l.held) && l.held[i].end != math.MaxUint64 && l.held[i].end+1 < s.start {
		i++
	}
	j := i
	for j < len(l.held) && (s.end == math.MaxUint64 || l.held[j].start <= s.end+1) {
		s.start = min(s.start, l.held[j].start)
		s.end = max(s.end, l.held[j].end)
		j++
	}
	l.held = slices.Replace(l.held, i, j, s)
}

// sub removes s from the held spans.
func (l *Lock) sub(s span) {
	var left []span
	for _, h := range l.held {
		if h.end < s.start || h.start > s.end {
			left = append(left, h)
			continue
		}
		if h.start < s.start {
			left = append(left, span{h.start, s.start - 1})
		}
		if h.end > s.end {
			left = append(left, span{s.end + 1, h.end})
		}
	}
	l.held = left
}
