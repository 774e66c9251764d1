package state

import (
	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/nfsd/proto"
	"github.com/hawserfs/hawser/vfs"
)

// An Owner is an open-owner or lock-owner of an NFSv4.0 client. Its requests have sequence ids,
// and the last reply is cached (RFC 7530 §9.1.7).
//
// Its requests execute one at a time. A request takes its turn by receiving the token from Turn,
// and sends the token back when it has finished.
type Owner struct {
	Client *Client
	Name   string
	Turn   chan struct{} // holds the token while no request is executing

	// Guarded by the turn.
	known bool // last is valid; otherwise any sequence id is accepted
	last  numbered

	// Under Client.mu.
	confirmed bool
	used      cluster.Time
	users     int          // requests that hold the turn, or wait for it
	closed    vfs.StateID  // the stateid of the last CLOSE, by which a retransmission finds the owner
	pending   *Open        // waits for OPEN_CONFIRM
	volume    vfs.VolumeID // of its last open
}

// A numbered is an owner's request and its reply.
type numbered struct {
	seq   uint32
	op    proto.Op
	reply Reply
}

// A Reply is the cached result of an owner's request.
type Reply struct {
	Status proto.Status
	Body   []byte   // the result after its status
	File   vfs.File // OPEN: the current file afterwards
	Export vfs.File // OPEN: the exported subdirectory, if any
}

func newOwner(c *Client, name string) *Owner {
	o := &Owner{Client: c, Name: name, Turn: make(chan struct{}, 1)}
	o.Turn <- struct{}{}
	return o
}

// A Verdict says what to do with an owner's request.
type Verdict uint8

// The verdicts of Check.
const (
	BadSeqid Verdict = iota // reply with BAD_SEQID
	Execute                 // execute, then call Record
	Again                   // a retransmission: reply with the result of Last
)

// Check classifies a request by its sequence id. The caller holds the turn. Reusing a sequence
// id for another operation is an error (RFC 7530 §9.1.9).
func (o *Owner) Check(op proto.Op, seq uint32) Verdict {
	confirmed := o.Confirmed()
	switch {
	case !o.known:
		return Execute
	case seq == next(o.last.seq), seq == o.last.seq+1: // Linux does not skip 0
		return Execute
	case seq == o.last.seq && op == o.last.op:
		return Again
	case op == proto.OpOpen && !confirmed && seq != o.last.seq:
		// The first OPEN was a stray one: this one is valid (RFC 7530 §16.18.5).
		return Execute
	}
	return BadSeqid
}

// next returns the sequence id after seq, skipping 0 (RFC 7530 §9.1.3).
func next(seq uint32) uint32 {
	if seq++; seq == 0 {
		return 1
	}
	return seq
}

// Last returns the reply to the last request.
func (o *Owner) Last() Reply { return o.last.reply }

// Record caches the reply to an executed request, unless its status makes the client reuse the
// sequence id (RFC 7530 §9.1.7).
func (o *Owner) Record(op proto.Op, seq uint32, r Reply) {
	if !Advances(r.Status) {
		return
	}
	o.known = true
	o.last = numbered{seq, op, r}
}

// Advances reports whether a reply with status st consumes the sequence id (RFC 7530 §9.1.7).
func Advances(st proto.Status) bool {
	switch st {
	case proto.ErrStaleClientid, proto.ErrStaleStateid, proto.ErrBadStateid, proto.ErrBadSeqid,
		proto.ErrBadxdr, proto.ErrResource, proto.ErrNofilehandle, proto.ErrMoved:
		return false
	}
	return true
}

// enter counts a request that is about to wait for the turn, so that the owner is not dropped.
// The client's mu is held.
func (o *Owner) enter(now cluster.Time) *Owner {
	o.users++
	o.used = now
	return o
}

// Leave releases an Owner that a method of Manager returned.
func (o *Owner) Leave() {
	o.Client.mu.Lock()
	o.users--
	o.Client.mu.Unlock()
}

// full reports whether c has reached its limit of owners. c.mu is held.
func (m *Manager) full(c *Client, x *V40) bool {
	return len(c.opens)+len(c.locks)+len(x.opens)+len(x.locks)+len(x.orphans) >= 2*m.cfg.MaxHoldings
}

// add creates an owner. If the client was taken over, the owner may predate the failover, so it
// counts as confirmed. c.mu is held.
func (x *V40) add(c *Client, all map[string]*Owner, name string) *Owner {
	o := newOwner(c, name)
	o.confirmed = c.loaded
	all[name] = o
	return o
}

// OpenOwner returns an open-owner, creating it if necessary, or RESOURCE if there are too many.
// The caller must call Leave.
func (m *Manager) OpenOwner(c *Client, name []byte, now cluster.Time) (*Owner, proto.Status) {
	c.mu.Lock()
	defer c.mu.Unlock()
	x := c.v40()
	if c.dead {
		return nil, proto.ErrExpired
	}
	if o := x.opens[string(name)]; o != nil {
		return o.enter(now), proto.OK
	}
	if m.full(c, x) && x.orphans[m.ownerHash(c, name, 0)] == nil {
		return nil, proto.ErrResource
	}
	return m.named(c, x, string(name)).enter(now), proto.OK
}

// named creates an open-owner, or gives the name to a restored owner that was known only by its
// hash. c.mu is held.
func (m *Manager) named(c *Client, x *V40, name string) *Owner {
	h := m.ownerHash(c, []byte(name), 0)
	o := x.orphans[h]
	if o != nil && (o.Name == "" || o.Name == name) {
		o.Name = name
		x.opens[name] = o
		return o
	}
	n := x.add(c, x.opens, name)
	if c.loaded && o == nil {
		x.orphans[h] = n // it may have opens from before the failover
	}
	return n
}

// LockOwner returns a lock-owner, creating it if necessary. The caller must call Leave.
func (m *Manager) LockOwner(c *Client, name []byte, now cluster.Time) (*Owner, proto.Status) {
	c.mu.Lock()
	defer c.mu.Unlock()
	x := c.v40()
	if c.dead {
		return nil, proto.ErrExpired
	}
	if o := x.locks[string(name)]; o != nil {
		return o.enter(now), proto.OK
	}
	if m.full(c, x) {
		return nil, proto.ErrResource
	}
	return x.add(c, x.locks, string(name)).enter(now), proto.OK
}

// OwnerOf returns the owner that holds a stateid, or closed it last, regardless of the seqid.
// The caller must call Leave. The status may be Unknown.
func (m *Manager) OwnerOf(c *Client, sid Stateid, now cluster.Time) (*Owner, proto.Status) {
	c.mu.Lock()
	defer c.mu.Unlock()
	x := c.v40()
	h := m.table.get(sid.Other)
	switch {
	case c.dead:
		return nil, proto.ErrExpired
	case h == nil && x.closed[sid.Other] != nil:
		return x.closed[sid.Other].enter(now), proto.OK
	case h == nil && c.loaded:
		return nil, Unknown
	case h == nil || h.client != c:
		return nil, proto.ErrBadStateid
	}
	all, name := x.opens, h.open.owner
	switch {
	case h.lock != nil:
		all, name = x.locks, h.lock.owner
	case !h.open.named:
		o := x.orphans[h.open.key.owner]
		if o == nil {
			o = newOwner(c, "")
			o.confirmed = true
			x.orphans[h.open.key.owner] = o
		}
		return o.enter(now), proto.OK
	}
	if o := all[name]; o != nil {
		return o.enter(now), proto.OK
	}
	if h.lock == nil {
		return m.named(c, x, name).enter(now), proto.OK
	}
	return x.add(c, all, name).enter(now), proto.OK
}

// GivenTo returns the owner to which a previous front-end issued a stateid for f, even though
// the state itself is unknown. It returns nil unless the owner has sent a request since the
// failover. The caller must call Leave.
func (m *Manager) GivenTo(c *Client, sid Stateid, f vfs.File, now cluster.Time) *Owner {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.dead || !c.loaded || !m.genuine(c, sid.Other, f) {
		return nil
	}
	x, h := c.v40(), [3]byte(sid.Other[ownerAt:macAt])
	if sid.Kind() != KindLock {
		if o := x.orphans[h]; o != nil {
			return o.enter(now)
		}
		return nil
	}
	for name, o := range x.locks {
		if m.ownerHash(c, []byte(name), 0) == h {
			return o.enter(now)
		}
	}
	return nil
}

// Closed notes that the owner has closed an open, so that a retransmission of the CLOSE finds
// the owner by its stateid. The caller holds the turn.
func (o *Owner) Closed(sid Stateid) {
	o.Client.mu.Lock()
	defer o.Client.mu.Unlock()
	x := o.Client.v40()
	if x.closed[o.closed] == o {
		delete(x.closed, o.closed)
	}
	if !o.Client.dead {
		o.closed = sid.Other
		x.closed[sid.Other] = o
	}
	o.pending = nil
}

// Confirmed reports whether the owner needs no OPEN_CONFIRM.
func (o *Owner) Confirmed() bool {
	o.Client.mu.Lock()
	defer o.Client.mu.Unlock()
	return o.confirmed
}

// Confirm marks the owner as confirmed, which a reclaim implies.
func (o *Owner) Confirm() {
	o.Client.mu.Lock()
	defer o.Client.mu.Unlock()
	o.confirmed = true
}

// Cancelled notes that the open that awaited OPEN_CONFIRM has been closed.
func (o *Owner) Cancelled() {
	o.Client.mu.Lock()
	defer o.Client.mu.Unlock()
	o.pending = nil
}

// Uses notes the volume in which the owner has opened a file.
func (o *Owner) Uses(id vfs.VolumeID) {
	o.Client.mu.Lock()
	defer o.Client.mu.Unlock()
	o.volume = id
}

// Opened notes an open by an unconfirmed owner. Its stateid is valid only for OPEN_CONFIRM until
// it is confirmed (RFC 7530 §16.18.5).
func (m *Manager) Opened(o *Owner, sid Stateid) {
	c := o.Client
	c.mu.Lock()
	defer c.mu.Unlock()
	if h := m.table.get(sid.Other); h != nil && h.client == c && !o.confirmed {
		h.open.unconfirmed = true
		o.pending = h.open
	}
}

// Pending returns the owner's open that awaits OPEN_CONFIRM, if any, for the caller to close.
// Another OPEN cancels such an open.
func (o *Owner) Pending() (sid Stateid, f vfs.File, ok bool) {
	o.Client.mu.Lock()
	defer o.Client.mu.Unlock()
	if o.pending == nil {
		return sid, f, false
	}
	o.pending.unconfirmed = false // so that it can be closed
	return o.pending.stateid(), o.pending.file, true
}

// ConfirmOpen executes OPEN_CONFIRM (RFC 7530 §16.18). The caller holds o's turn.
func (m *Manager) ConfirmOpen(o *Owner, sid Stateid, f vfs.File) (Stateid, proto.Status) {
	c := o.Client
	c.mu.Lock()
	defer c.mu.Unlock()
	h := m.table.get(sid.Other)
	switch {
	case c.dead:
		return sid, proto.ErrExpired
	case h == nil || h.client != c || h.file != f || h.lock != nil:
		return sid, proto.ErrBadStateid
	case c.loaded && !o.known && h.unknown:
		// A previous front-end asked for the confirmation and may have received it. Only the
		// client knows whether the owner is already confirmed.
		h.open.rename(sid.Other)
		h.seq, h.unknown, h.idle = sid.Seq, sid.Seq == 0, false
	case h.open != o.pending || o.confirmed:
		return sid, proto.ErrBadStateid
	case sid.Seq != 0 && sid.Seq != h.seq:
		if int32(sid.Seq-h.seq) < 0 {
			return sid, proto.ErrOldStateid
		}
		return sid, proto.ErrBadStateid
	}
	o.confirmed, o.pending = true, nil
	h.open.unconfirmed = false
	h.bump()
	return h.stateid(), proto.OK
}

// Holds reports whether the lock-owner has any lock state. The server may forget an owner that
// has none (RFC 7530 §9.1.10).
func (o *Owner) Holds() bool {
	o.Client.mu.Lock()
	defer o.Client.mu.Unlock()
	return len(o.Client.locksByOwner[o.Name]) > 0
}

// HoldsRange reports whether the lock-owner has locked any bytes. Its state without a range may be
// obsolete: after a failover, RELEASE_LOCKOWNER misses the records of files that are restored later.
func (o *Owner) HoldsRange() bool {
	o.Client.mu.Lock()
	defer o.Client.mu.Unlock()
	for l := range o.Client.locksByOwner[o.Name] {
		if len(l.held) > 0 {
			return true
		}
	}
	return false
}

// ReleaseOwner executes RELEASE_LOCKOWNER (RFC 7530 §16.37). It returns the owner's recorded
// lock states by file, for the caller to delete.
func (m *Manager) ReleaseOwner(c *Client, name []byte) (drop map[vfs.File][]vfs.StateID, st proto.Status) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for l := range c.locksByOwner[string(name)] {
		if len(l.held) > 0 {
			return nil, proto.ErrLocksHeld
		}
	}
	drop = make(map[vfs.File][]vfs.StateID)
	for l := range c.locksByOwner[string(name)] {
		all := append(drop[l.file], l.before...)
		if l.recorded {
			all = append(all, l.other)
		}
		if len(all) > 0 {
			drop[l.file] = all
		}
		m.forgetLock(l)
		c.removeLock(l)
	}
	if o := c.v40().locks[string(name)]; o != nil && o.users == 0 {
		delete(c.v40().locks, string(name))
	}
	return drop, proto.OK
}

// An Unconfirmed is an open that was not confirmed within a lease time, and must be closed (RFC
// 7530 §16.18.5).
type Unconfirmed struct {
	Owner *Owner
	Stateid
	File vfs.File
}

// SweepOwners drops the owners that have no state and have been idle for two lease times (RFC
// 7530 §16.18.5). It returns the opens that were not confirmed within one. Call it about once
// per lease time.
func (m *Manager) SweepOwners(now cluster.Time) (stray []Unconfirmed) {
	m.mu.Lock()
	all := make([]*Client, 0, len(m.clients))
	for _, c := range m.clients {
		if c.v40() != nil {
			all = append(all, c)
		}
	}
	m.mu.Unlock()
	for _, c := range all {
		stray = append(stray, m.sweep(c, now)...)
	}
	return stray
}

func (m *Manager) sweep(c *Client, now cluster.Time) (stray []Unconfirmed) {
	c.mu.Lock()
	defer c.mu.Unlock()
	x := c.v40()
	if c.dead {
		return nil
	}
	opens, locks := make(map[string]bool), make(map[string]bool)
	hashes := make(map[[3]byte]bool)
	for _, o := range c.opens {
		if o.named {
			opens[o.owner] = true
		} else {
			hashes[o.key.owner] = true
		}
	}
	for _, l := range c.locks {
		locks[l.owner] = true
	}
	idle := func(o *Owner) bool { return o.users == 0 && now-o.used > 2*m.cfg.Lease }
	for n, o := range x.opens {
		switch {
		case o.pending != nil && o.users == 0 && now-o.used > m.cfg.Lease:
			stray = append(stray, Unconfirmed{o.enter(o.used), o.pending.stateid(), o.pending.file})
		case idle(o) && !opens[n]:
			delete(x.closed, o.closed)
			delete(x.opens, n)
		}
	}
	for n, o := range x.locks {
		if idle(o) && !locks[n] {
			delete(x.locks, n)
		}
	}
	for h, o := range x.orphans {
		if idle(o) && !hashes[h] && x.opens[o.Name] != o {
			delete(x.closed, o.closed)
			delete(x.orphans, h)
		}
	}
	return stray
}
