package state

import (
	"encoding/binary"
	"sync"
	"sync/atomic"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/nfsd/proto"
	"github.com/hawserfs/hawser/vfs"
)

// KindDelegation is a delegation. Those to write are recorded with the file, and go on
// after a take-over: see Adopt. Those to read that an earlier front-end has granted are not
// known here, and have ended with it: see Client.lost. For sealed trees, see sealedTag.
const KindDelegation Kind = 5

// A Delegation is a promise to a client that it hears of it before it has to when
// others change a file (RFC 8881 §10.2, §10.4), if it is to read: a file can have several
// of these. One to write is the only one of its file, and others that read have it
// recalled, too.
type Delegation struct {
	other  vfs.StateID
	client *Client
	file   vfs.File
	access uint32      // proto.ShareAccess…, with which the file was opened
	uid    uint32      // who opened the file
	attr   *vfs.Attr   // what the client was shown of it; nil if Sealed
	seal   vfs.SealID  // if Sealed
	scope  vfs.File    // see Scope; under client.mu
	phase  phase       // under client.mu
	own    bool        // the client itself has changed the file, or may; under client.mu
	idle   bool        // taken over, and not named since; under client.mu
	wrote  atomic.Bool // it was used to write since it was recalled, or looked at for that
	holds  Holds       // what the client has said it has made of it; under client.mu
	heldAt cluster.Time
	ended  chan struct{} // closed when it is in nobody's way any more

	// Under recalls.mu, if it is being recalled.
	until    cluster.Time // when it is revoked
	extended int          // times that this was put off
	next     cluster.Time // when the client is told (again)
	telling  bool         // it is being told
	heard    bool         // it knows, and will return it
	refusals int          // times that the client said that it does not have it
}

// A phase is how far a delegation has come.
type phase uint8

const (
	offered  phase = iota // the client has not been told of it
	granted               //
	recalled              // the client has, or will be, asked to return it
	revoked               // it has not: the client has to hear that it has ended
)

// File returns the file.
func (d *Delegation) File() vfs.File { return d.file }

// Scope returns the exported subdirectory in the client's handle of the file, or the zero File.
func (d *Delegation) Scope() vfs.File {
	d.client.mu.Lock()
	defer d.client.mu.Unlock()
	return d.scope
}

// SetScope sets the Scope of an offer, before Record and Grant.
func (d *Delegation) SetScope(scope vfs.File) {
	d.client.mu.Lock()
	defer d.client.mu.Unlock()
	d.scope = scope
}

// Write reports whether it is to write.
func (d *Delegation) Write() bool { return d.access&proto.ShareAccessWrite != 0 }

// Change returns the change attribute that the client was shown with it. d must not be Sealed.
func (d *Delegation) Change() uint64 { return d.attr.Change }

// Recalled reports whether its client has been asked to return it.
func (d *Delegation) Recalled() bool {
	d.client.mu.Lock()
	defer d.client.mu.Unlock()
	return d.phase == recalled
}

// Holds is what the holder of a delegation has made of the file, as it says.
type Holds struct{ Change, Size uint64 }

// Made notes that. It reports whether it is news, or the last news are older than every.
func (d *Delegation) Made(h Holds, now, every cluster.Time) bool {
	d.client.mu.Lock()
	defer d.client.mu.Unlock()
	if d.holds == h && now-d.heldAt < every {
		return false
	}
	d.holds, d.heldAt = h, now
	return true
}

// Client returns whose it is.
func (d *Delegation) Client() *Client { return d.client }

// Stateid returns the delegation stateid: its seqid never grows.
func (d *Delegation) Stateid() Stateid { return Stateid{Seq: 1, Other: d.other} }

const (
	// contended is how long after a recall a file is not delegated again.
	contended = cluster.Time(30e9)
	// maxContended bounds the files of a shard that are remembered for that.
	maxContended = 256
)

// delegations has the delegations of all files by file. They are entered in the table
// of their client, too.
type delegations struct {
	n      atomic.Int64 // in shards
	shards [tableShards]delegShard
}

type delegShard struct {
	mu       sync.Mutex
	m        map[vfs.File][]*Delegation
	recalled map[vfs.File]cluster.Time // when, last
	_        [24]byte
}

func (t *delegations) shard(f vfs.File) *delegShard {
	h := uint64(f.Ino)*0x9e3779b97f4a7c15 + uint64(f.Volume)
	return &t.shards[h>>58%tableShards]
}

// enter enters a delegation, unless its client has one of the file, or others wanted
// to change it a moment ago.
func (t *delegations) enter(d *Delegation, now cluster.Time) bool {
	sh := t.shard(d.file)
	sh.mu.Lock()
	defer sh.mu.Unlock()
	if at, ok := sh.recalled[d.file]; ok && now-at < contended {
		return false
	}
	for _, o := range sh.m[d.file] {
		if o.client == d.client || o.Write() || d.Write() {
			return false
		}
	}
	sh.put(d)
	t.n.Add(1)
	return true
}

// adopt enters a delegation that was granted by an earlier front-end.
func (t *delegations) adopt(d *Delegation) {
	sh := t.shard(d.file)
	sh.mu.Lock()
	defer sh.mu.Unlock()
	sh.put(d)
	t.n.Add(1)
}

// put adds d to the list of its file. sh.mu is held.
func (sh *delegShard) put(d *Delegation) {
	if sh.m == nil {
		sh.m = make(map[vfs.File][]*Delegation)
	}
	sh.m[d.file] = append(sh.m[d.file], d)
}

// leave takes a delegation out, if it is in.
func (t *delegations) leave(d *Delegation) {
	sh := t.shard(d.file)
	sh.mu.Lock()
	defer sh.mu.Unlock()
	list := sh.m[d.file]
	for i, o := range list {
		if o == d {
			t.n.Add(-1)
			if len(list) == 1 {
				delete(sh.m, d.file)
				return
			}
			left := make([]*Delegation, 0, len(list)-1) // others may be reading the old one
			sh.m[d.file] = append(append(left, list[:i]...), list[i+1:]...)
			return
		}
	}
}

// of returns the delegations of a file. It must not be changed.
func (t *delegations) of(f vfs.File) []*Delegation {
	if t.n.Load() == 0 {
		return nil
	}
	sh := t.shard(f)
	sh.mu.Lock()
	defer sh.mu.Unlock()
	return sh.m[f]
}

// contend remembers that a file's delegations were recalled.
func (t *delegations) contend(f vfs.File, now cluster.Time) {
	sh := t.shard(f)
	sh.mu.Lock()
	defer sh.mu.Unlock()
	if sh.recalled == nil {
		sh.recalled = make(map[vfs.File]cluster.Time)
	}
	if len(sh.recalled) >= maxContended {
		for f, at := range sh.recalled {
			if now-at >= contended {
				delete(sh.recalled, f)
			}
		}
		if len(sh.recalled) >= maxContended {
			clear(sh.recalled) // what is forgotten may be delegated once too often
		}
	}
	sh.recalled[f] = now
}

// Delegated reports whether any file is delegated, other than under a seal.
func (m *Manager) Delegated() bool { return m.delegations.n.Load() > 0 }

// Offer begins to delegate f, which c has opened with the access; attr is what c is shown
// of it. From then on the delegation is found by Recall; the caller then looks whether
// anything speaks against it that is not known here, and calls Grant, or Withdraw. Without a delegation, why is the
// why_no_delegation4: proto.WNDContention or WNDResource.
func (m *Manager) Offer(c *Client, f vfs.File, attr *vfs.Attr, access, uid uint32, other vfs.StateID, now cluster.Time) (d *Delegation, why uint32) {
	c.mu.Lock()
	defer c.mu.Unlock()
	switch {
	case c.dead, c.lost.Load(), len(c.delegations) >= m.cfg.MaxDelegations, c.delegations[other] != nil, c.sealed[f]:
		return nil, proto.WNDResource
	case access&proto.ShareAccessWrite == 0 && !m.shares.quiet(f):
		return nil, proto.WNDContention
	}
	d = &Delegation{other: other, client: c, file: f, access: access, attr: new(*attr), uid: uid, ended: make(chan struct{})}
	d.own = d.Write()
	if !m.delegations.enter(d, now) {
		return nil, proto.WNDContention
	}
	c.delegations[other] = d
	return d, 0
}

// quiet reports whether no open here writes f or denies reading.
func (s *shares) quiet(f vfs.File) bool {
	sh := &s.shards[s.shard(f)]
	sh.mu.Lock()
	defer sh.mu.Unlock()
	c := sh.m[f]
	return c.write == 0 && c.denyRead == 0
}

// besides reports whether a client other than c has f open here.
func (s *shares) besides(f vfs.File, c uint64) (has bool) {
	s.each(f, func(o *Open) { has = has || o.client.ID != c })
	return has
}

// OpenBesides reports whether another client than c has f open here.
func (m *Manager) OpenBesides(f vfs.File, c uint64) bool { return m.shares.besides(f, c) }

// Grant makes an offer a delegation. If it was recalled meanwhile, or its client has
// gone, or others have opened what it is to write, there is none: Grant has withdrawn it.
// Who opens the file looks for delegations after that, too, so that of two that begin at
// once at least one finds the other.
func (m *Manager) Grant(d *Delegation) bool {
	c := d.client
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.delegations[d.other] != d {
		return false
	}
	if d.phase != offered || d.Write() && m.shares.besides(d.file, c.ID) {
		m.forgetDelegation(d)
		return false
	}
	d.phase = granted
	return true
}

// Record returns a delegation to write as it is to be recorded with the file.
func (d *Delegation) Record() vfs.State {
	owner := binary.BigEndian.AppendUint32(nil, d.uid)
	owner = binary.BigEndian.AppendUint64(owner, d.attr.Change)
	if scope := d.Scope(); scope.Ino != 0 { // only with exports, which older releases lack
		owner = binary.BigEndian.AppendUint32(binary.BigEndian.AppendUint64(owner, uint64(scope.Ino)), scope.Gen)
	}
	return vfs.State{
		Other: d.other, Kind: vfs.StateDelegation, Client: d.client.ID, Access: uint8(d.access),
		Deny: vfs.ShareRead | vfs.ShareWrite, Owner: owner,
	}
}

// Adopt brings in a delegation to write that an earlier front-end has granted and
// recorded: it goes on. It reports whether it is new, so that the caller has to hold the file.
func (m *Manager) Adopt(c *Client, f vfs.File, s *vfs.State) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.dead || c.delegations[s.Other] != nil || len(s.Owner) != 4+8 && len(s.Owner) != 4+8+8+4 {
		return false
	}
	d := &Delegation{
		other: s.Other, client: c, file: f, access: uint32(s.Access), uid: binary.BigEndian.Uint32(s.Owner),
		attr: &vfs.Attr{Change: binary.BigEndian.Uint64(s.Owner[4:])}, phase: granted, own: true, idle: true, ended: make(chan struct{}),
	}
	if b := s.Owner[4+8:]; len(b) > 0 {
		d.scope = vfs.File{Volume: f.Volume, Ino: vfs.Ino(binary.BigEndian.Uint64(b)), Gen: binary.BigEndian.Uint32(b[8:])}
	}
	c.delegations[s.Other] = d
	m.delegations.adopt(d)
	return true
}

// Unadopted returns the clients that were taken over and may have delegations to write
// that were not brought in yet. Adopted is to be called when they were.
func (m *Manager) Unadopted() (list []*Client) {
	m.mu.Lock()
	defer m.mu.Unlock()
	for _, c := range m.clients {
		if c.unadopted.Load() {
			list = append(list, c)
		}
	}
	return list
}

// Adopted says that all of c's delegations to write were brought in.
func (c *Client) Adopted() { c.unadopted.Store(false) }

// Again returns a delegation to write that c was granted by the same request, which is
// executed again after a take-over; nil: none.
func (m *Manager) Again(c *Client, other vfs.StateID, f vfs.File) *Delegation {
	c.mu.Lock()
	defer c.mu.Unlock()
	if d := c.delegations[other]; d != nil && d.file == f && d.phase == granted && d.Write() {
		return d
	}
	return nil
}

// Writer returns the delegation to write that another client than c has of f; nil: none.
func (m *Manager) Writer(f vfs.File, c *Client) *Delegation {
	for _, d := range m.delegations.of(f) {
		if d.Write() && d.client != c {
			d.client.mu.Lock()
			ok := d.phase == granted || d.phase == recalled
			d.client.mu.Unlock()
			if ok {
				return d
			}
		}
	}
	return nil
}

// Shown returns what c is to be shown of f while f is delegated to it, also if it has
// been changed: nil if that is how it is. A Linux client that holds a delegation takes new
// attributes for its own doing, and would go on to believe the data that it has cached.
func (m *Manager) Shown(c *Client, f vfs.File) *vfs.Attr {
	for _, d := range m.delegations.of(f) {
		if d.client != c {
			continue
		}
		c.mu.Lock()
		defer c.mu.Unlock()
		if d.own || d.phase != granted && d.phase != recalled {
			return nil
		}
		return d.attr
	}
	return nil
}

// Withdraw ends an offer.
func (m *Manager) Withdraw(d *Delegation) {
	c := d.client
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.delegations[d.other] == d {
		m.forgetDelegation(d)
	}
}

// forgetDelegation takes d out of all tables. c.mu is held.
func (m *Manager) forgetDelegation(d *Delegation) {
	delete(d.client.delegations, d.other)
	if d.Sealed() {
		delete(d.client.sealed, d.file)
	}
	if d.phase == revoked {
		d.client.revoked.Add(-1)
		return
	}
	m.delegations.leave(d)
	m.recalls.leave(d)
	close(d.ended)
}

// delegation finds what c's delegation stateid stands for. Unknown: an earlier
// front-end may have granted it. c.mu is held.
func (m *Manager) delegation(c *Client, sid Stateid) (*Delegation, proto.Status) {
	d := c.delegations[sid.Other]
	switch {
	case c.dead:
		return nil, proto.ErrExpired
	case d == nil && c.unadopted.Load() && otherAccess(sid.Other)&proto.ShareAccessWrite != 0:
		return nil, proto.ErrDelay
	case d == nil && c.loaded && (isSealed(sid.Other) || otherSlot(sid.Other) == c.Slot):
		return nil, Unknown
	case d == nil || sid.Seq > 1:
		return nil, proto.ErrBadStateid
	case d.phase == revoked:
		return d, proto.ErrDelegRevoked
	}
	d.idle = false
	return d, proto.OK
}

// delegationOf is delegation of file f. What an earlier front-end has granted is
// revoked.
func (m *Manager) delegationOf(c *Client, sid Stateid, f vfs.File) (*Delegation, proto.Status) {
	d, st := m.delegation(c, sid)
	switch {
	case st == Unknown && (sid.sealedFor(f) || m.genuine(c, sid.Other, f)):
		return nil, proto.ErrDelegRevoked
	case st == Unknown, d != nil && d.file != f:
		return nil, proto.ErrBadStateid
	}
	return d, st
}

// Returning returns the delegation that DELEGRETURN is about to return, if there is one.
func (m *Manager) Returning(c *Client, sid Stateid, f vfs.File) *Delegation {
	c.mu.Lock()
	defer c.mu.Unlock()
	if sid.Kind() != KindDelegation {
		return nil
	}
	if d, st := m.delegationOf(c, sid, f); st == proto.OK {
		return d
	}
	return nil
}

// Return is DELEGRETURN (RFC 8881 §18.6), after what is recorded of it was deleted. held: the file is not needed for it any more.
func (m *Manager) Return(c *Client, sid Stateid, f vfs.File) (held bool, st proto.Status) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if sid.Kind() != KindDelegation {
		return false, proto.ErrBadStateid
	}
	d, st := m.delegationOf(c, sid, f)
	switch {
	case st == proto.OK:
		m.forgetDelegation(d)
		return !d.Sealed(), proto.OK
	case d == nil && st == proto.ErrDelegRevoked:
		return false, proto.OK // it has ended with the front-end that granted it
	}
	return false, st
}

// Claim says whether c may open f with the share access because of a delegation, as
// it does before it returns that (CLAIM_DELEGATE_CUR, RFC 8881 §18.16.3). It may also
// because of one that has ended with an earlier front-end. other: the file was
// delegated to another user than uid, as far as is known, who must be permitted himself.
func (m *Manager) Claim(c *Client, sid Stateid, f vfs.File, access, uid uint32) (other bool, st proto.Status) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if sid.Kind() != KindDelegation {
		return false, proto.ErrBadStateid
	}
	d, st := m.delegationOf(c, sid, f)
	switch {
	case st != proto.OK && (d != nil || st != proto.ErrDelegRevoked):
		return false, st
	case access&proto.ShareAccessWrite != 0 && (d == nil || !d.Write()):
		return false, proto.ErrOpenmode
	}
	return d == nil || d.uid != uid || access&^d.access != 0, proto.OK
}

// ioByDelegation is CheckIO of a delegation stateid. c.mu is held.
func (m *Manager) ioByDelegation(c *Client, sid Stateid, f vfs.File, access, uid uint32) (other bool, st proto.Status) {
	d, st := m.delegationOf(c, sid, f)
	switch {
	case st != proto.OK:
		return false, st
	case access&proto.ShareAccessWrite != 0 && !d.Write():
		return false, proto.ErrOpenmode
	}
	if access&proto.ShareAccessWrite != 0 {
		d.wrote.Store(true)
	}
	return d.uid != uid || access&^d.access != 0, proto.OK
}

// testDelegation is Test of one. c.mu is held.
func (m *Manager) testDelegation(c *Client, sid Stateid) proto.Status {
	_, st := m.delegation(c, sid)
	if st == Unknown {
		return proto.ErrDelegRevoked
	}
	return st
}

// freeDelegation is Free of one: the client knows that it was revoked. c.mu is held.
func (m *Manager) freeDelegation(c *Client, sid Stateid) proto.Status {
	d, st := m.delegation(c, sid)
	switch st {
	case proto.OK:
		return proto.ErrLocksHeld
	case proto.ErrDelegRevoked:
		m.forgetDelegation(d)
		return proto.OK
	case Unknown:
		return proto.OK
	}
	return st
}
