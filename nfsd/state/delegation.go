package state

import (
	"encoding/binary"
	"maps"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/nfsd/proto"
	"github.com/hawserfs/hawser/vfs"
)

// KindDelegation is the Kind of a delegation. Write delegations are recorded with the file and
// survive a failover (see Adopt). Read delegations end with the front-end that granted them (see
// Client.lost), except in sealed trees (see sealedTag).
const KindDelegation Kind = 5

// A Delegation is a promise to notify a client when others change a file (RFC 8881 §10.2,
// §10.4). A file can have several read delegations or one write delegation. A write delegation
// is also recalled when others read the file.
type Delegation struct {
	other  vfs.StateID
	client *Client
	file   vfs.File
	access uint32      // the share access with which the file was opened
	uid    uint32      // the user who opened the file
	attr   *vfs.Attr   // the attributes sent with the grant; nil if Sealed
	seal   vfs.SealID  // set if Sealed
	scope  vfs.File    // see Scope; under client.mu
	phase  phase       // under client.mu
	own    bool        // the holder has changed the file or may do so; under client.mu
	idle   bool        // not used since the takeover; under client.mu
	wrote  atomic.Bool // used for a write since Recalls last checked
	single atomic.Bool // see SingleCache
	holds  Holds       // the holder's last report; under client.mu
	heldAt cluster.Time
	ended  chan struct{} // closed when the delegation no longer blocks others

	// The progress of a recall, under recalls.mu.
	until        cluster.Time // the deadline for returning it
	extended     int          // how often the deadline was extended
	next         cluster.Time // when to send the next CB_RECALL
	sending      bool         // a CB_RECALL is in flight
	acknowledged bool         // the client accepted the recall
	refusals     int          // how often the client denied having it
}

// A phase is a stage in the life of a delegation.
type phase uint8

const (
	offered  phase = iota // not yet sent to the client
	granted               //
	recalled              // the client has been or will be asked to return it
	revoked               // not returned in time; the client must free it
)

// File returns the delegated file.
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

// Write reports whether d is a write delegation.
func (d *Delegation) Write() bool { return d.access&proto.ShareAccessWrite != 0 }

// Change returns the change attribute that was sent with the grant. d must not be Sealed. It is
// 0 after a failover if the delegation was recorded when its file was created.
func (d *Delegation) Change() uint64 { return d.attr.Change }

// Recalled reports whether its client has been asked to return it.
func (d *Delegation) Recalled() bool {
	d.client.mu.Lock()
	defer d.client.mu.Unlock()
	return d.phase == recalled
}

// Holds is the change attribute and size that the holder of a delegation reports for the file.
type Holds struct{ Change, Size uint64 }

// Made records the holder's report and returns true, unless it repeats one that was recorded
// less than every ago.
func (d *Delegation) Made(h Holds, now, every cluster.Time) bool {
	d.client.mu.Lock()
	defer d.client.mu.Unlock()
	if d.holds == h && now-d.heldAt < every {
		return false
	}
	d.holds, d.heldAt = h, now
	return true
}

// Client returns the holder.
func (d *Delegation) Client() *Client { return d.client }

// Stateid returns the delegation's stateid, whose seqid is always 1.
func (d *Delegation) Stateid() Stateid { return Stateid{Seq: 1, Other: d.other} }

const (
	// contended is how long after a recall a file is not delegated again.
	contended = cluster.Time(30e9)
	// maxContended bounds the recently recalled files that a shard remembers.
	maxContended = 256
)

// delegations indexes delegations by file. Each is also in its client's map.
type delegations struct {
	n      atomic.Int64 // the total in all shards
	shards [tableShards]delegShard
}

type delegShard struct {
	mu       sync.Mutex
	m        map[vfs.File][]*Delegation
	recalled map[vfs.File]cluster.Time // the time of the last recall
	_        [24]byte
}

func (t *delegations) shard(f vfs.File) *delegShard {
	h := uint64(f.Ino)*0x9e3779b97f4a7c15 + uint64(f.Volume)
	return &t.shards[h>>58%tableShards]
}

// enter adds a delegation. It returns false if the client already has one of the file, another
// one conflicts, or the file was recalled recently.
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

// leave removes d if it is present.
func (t *delegations) leave(d *Delegation) {
	sh := t.shard(d.file)
	sh.mu.Lock()
	defer sh.mu.Unlock()
	list := sh.m[d.file]
	i := slices.Index(list, d)
	if i < 0 {
		return
	}
	t.n.Add(-1)
	if len(list) == 1 {
		delete(sh.m, d.file)
	} else {
		sh.m[d.file] = slices.Concat(list[:i], list[i+1:]) // others may be reading the old slice
	}
}

// of returns the delegations of a file. The caller must not modify the slice.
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
		maps.DeleteFunc(sh.recalled, func(_ vfs.File, at cluster.Time) bool { return now-at >= contended })
		if len(sh.recalled) >= maxContended {
			clear(sh.recalled) // at worst, a contended file is delegated again
		}
	}
	sh.recalled[f] = now
}

// Delegated reports whether any file is delegated, other than under a seal.
func (m *Manager) Delegated() bool { return m.delegations.n.Load() > 0 }

// Offer starts to delegate f, which c has opened with the given access. attr holds the
// attributes that c is sent. From now on Recall finds the delegation. The caller must then check
// for conflicts that the Manager cannot see, and call Grant or Withdraw.
//
// If d is nil, why is the why_no_delegation4: proto.WNDContention or proto.WNDResource.
func (m *Manager) Offer(c *Client, f vfs.File, attr *vfs.Attr, access, uid uint32, other vfs.StateID, now cluster.Time) (d *Delegation, why uint32) {
	c.mu.Lock()
	defer c.mu.Unlock()
	switch {
	case !m.mayOffer(c), c.delegations[other] != nil, c.sealed[f] != nil:
		return nil, proto.WNDResource
	case access&proto.ShareAccessWrite == 0 && !m.shares.quiet(f):
		return nil, proto.WNDContention
	}
	d = &Delegation{other: other, client: c, file: f, access: access, attr: new(*attr), uid: uid, ended: make(chan struct{})}
	d.own = d.Write()
	d.single.Store(hasDelegationFlag(other, flagCreated))
	if !m.delegations.enter(d, now) {
		return nil, proto.WNDContention
	}
	c.delegations[other] = d
	return d, 0
}

// mayOffer reports whether c may get another delegation. c.mu is held.
func (m *Manager) mayOffer(c *Client) bool {
	return !c.dead && !c.lost.Load() && len(c.delegations) < m.cfg.MaxDelegations
}

// quiet reports whether no local open writes f or denies reading.
func (s *shares) quiet(f vfs.File) bool {
	sh := &s.shards[s.shard(f)]
	sh.mu.Lock()
	defer sh.mu.Unlock()
	c := sh.m[f]
	return c.write == 0 && c.denyRead == 0
}

// OpenBesides reports whether a client other than c has f open on this front-end.
func (m *Manager) OpenBesides(f vfs.File, c uint64) (has bool) {
	m.shares.each(f, func(o *Open) { has = has || o.client.ID != c })
	return has
}

// countOpens returns the number of opens of f on this front-end.
func (m *Manager) countOpens(f vfs.File) (n int) {
	m.shares.each(f, func(*Open) { n++ })
	return n
}

// Grant turns an offer into a delegation. It withdraws the offer and returns false if the offer
// was recalled, its client is gone, or it is for writing and the file has another open. That
// includes an open by another owner of the same client, which may have a cache of its own.
//
// OPEN checks for delegations after it has registered its open, so when the two race, at least
// one sees the other.
func (m *Manager) Grant(d *Delegation) bool {
	c := d.client
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.delegations[d.other] != d {
		return false
	}
	if d.phase != offered || d.Write() && (m.OpenBesides(d.file, c.ID) || m.countOpens(d.file) > 1) {
		m.forgetDelegation(d)
		return false
	}
	d.phase = granted
	return true
}

// Record returns the state that records a write delegation with its file.
func (d *Delegation) Record() vfs.State {
	return d.client.delegationRecord(d.other, d.uid, d.attr.Change, d.Scope())
}

func (c *Client) delegationRecord(other vfs.StateID, uid uint32, change uint64, scope vfs.File) vfs.State {
	owner := binary.BigEndian.AppendUint32(nil, uid)
	owner = binary.BigEndian.AppendUint64(owner, change)
	if scope.Ino != 0 { // omitted when unused, as in the records of older releases
		owner = binary.BigEndian.AppendUint32(binary.BigEndian.AppendUint64(owner, uint64(scope.Ino)), scope.Gen)
	}
	return vfs.State{
		Other: other, Kind: vfs.StateDelegation, Client: c.ID, Access: uint8(otherAccess(other)),
		Deny: vfs.ShareRead | vfs.ShareWrite, Owner: owner,
	}
}

// Adopt restores a write delegation that a previous front-end granted and recorded. It reports
// whether the delegation is new, in which case the caller must hold the file open.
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

// Unadopted returns the clients that were taken over and whose write delegations may not be
// restored yet. The caller restores them and calls Adopted.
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

// Adopted notes that all of c's write delegations have been restored.
func (c *Client) Adopted() { c.unadopted.Store(false) }

// Again returns the write delegation that an earlier execution of the same request granted to c
// before a failover, or nil.
func (m *Manager) Again(c *Client, other vfs.StateID, f vfs.File) *Delegation {
	c.mu.Lock()
	defer c.mu.Unlock()
	if d := c.delegations[other]; d != nil && d.file == f && d.phase == granted && d.Write() {
		return d
	}
	return nil
}

// Writer returns the write delegation of f that a client other than c holds, or nil.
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

// Shown returns the attributes that c must be sent while it holds a delegation of f, or nil if
// it may see the current ones. A Linux client that holds a delegation attributes any change to
// itself, and would keep its stale cached data.
func (m *Manager) Shown(c *Client, f vfs.File) *vfs.Attr {
	if !f.Live() {
		c.mu.Lock()
		defer c.mu.Unlock()
		if d := c.sealed[f]; d != nil && (d.phase == granted || d.phase == recalled) {
			return d.attr
		}
		return nil
	}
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

// Withdraw cancels an offer.
func (m *Manager) Withdraw(d *Delegation) {
	c := d.client
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.delegations[d.other] == d {
		m.forgetDelegation(d)
	}
}

// forgetDelegation removes d from all tables. Its client's mu is held.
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

// delegation looks up a delegation stateid of c. It returns Unknown if a previous front-end may
// have granted it. c.mu is held.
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

// delegationOf is like delegation, but requires the file to be f, and reports a delegation from
// a previous front-end as revoked.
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

// Return executes DELEGRETURN (RFC 8881 §18.6). The caller must have deleted the delegation's
// record, and must release its hold on the file if held is true.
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
		return false, proto.OK // it ended with the front-end that granted it
	}
	return false, st
}

// Claim checks whether c may open f with the given share access under a delegation, as it does
// before returning one (CLAIM_DELEGATE_CUR, RFC 8881 §18.16.3). A delegation that ended with a
// previous front-end also qualifies. If other is true, uid is not known to have this access, and
// the caller must check its permission.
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

// ioByDelegation is CheckIO for a delegation stateid. c.mu is held.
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

// testDelegation is Test for a delegation stateid. c.mu is held.
func (m *Manager) testDelegation(c *Client, sid Stateid) proto.Status {
	_, st := m.delegation(c, sid)
	if st == Unknown {
		return proto.ErrDelegRevoked
	}
	return st
}

// freeDelegation is Free for a delegation stateid, with which the client acknowledges a
// revocation. c.mu is held.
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
