package state

import (
	"slices"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/nfsd/proto"
	"github.com/hawserfs/hawser/vfs"
)

// openKey identifies an open. An open-owner has at most one for each file. The owner is a hash,
// because a stateid from before a failover reveals nothing more.
type openKey struct {
	owner [3]byte
	file  vfs.File
}

// An Open is the state of one open-owner on one file.
type Open struct {
	stateEntry
	key          openKey
	owner        string // valid if named
	named        bool
	access, deny uint32 // under client.mu
	asked        modes  // the modes of each OPEN; under client.mu
	// The modes that are recorded with the file: under the current stateid if with is not 0, and
	// under the earlier stateids in before.
	with, without uint32 // access and deny
	before        []earlier
	unconfirmed   bool // NFSv4.0: awaits OPEN_CONFIRM
	users         grants
	// inherits is set if the client was taken over. Its read-only opens are unknown until it
	// uses them, so this open may include read access from before the failover.
	inherits bool
	// given is set once this front-end has answered an OPEN with the current stateid, which
	// proves that those in before are older.
	given bool
	// The following are under client.mu.
	last       issue        // the latest seqid, if it was issued here or is in the record
	restored   issue        // the seqid that was in the record, whose request may be repeated
	locked     bool         // the open has had a lock state
	locks      lockSet      // the lock states that depend on the open
	reopenedBy cluster.Time // reopenTime after the first OPEN on this front-end
	lostWrite  bool         // see refuse

	next, prev *Open // other opens of the file; under the shard's lock
}

// grant gives the user of an OPEN its access. A reclaim is not checked for
// permission, so it grants nothing. c.mu is held.
func (o *Open) grant(a *OpenArgs) {
	if !a.Reclaim {
		o.users.add(a.UID, a.Access)
	}
}

// An earlier is a previous stateid of an open, with the access and deny modes recorded under it.
type earlier struct {
	other         vfs.StateID
	with, without uint32
}

// OpenArgs describes an OPEN.
type OpenArgs struct {
	Owner        []byte
	File         vfs.File
	Access, Deny uint32 // proto.ShareAccess…, proto.ShareDeny…
	UID          uint32 // the user who opens the file
	// Other is the stateid for the open, unless the owner already has the file open.
	Other vfs.StateID
	// Reclaim marks a reclaim, which does not conflict with the owner's own open.
	Reclaim bool
	// Recorded says that Other, with Access and Deny, has been recorded already.
	Recorded bool
	// Repeated says that a previous front-end may have executed the request, so the owner's deny
	// modes may result from this same request.
	Repeated bool
	// Created says that the request has created the file.
	Created bool
	// Now is the time of the request.
	Now cluster.Time

	planned answer // from PlanOpen
}

// opener returns the owner's open of a file, or nil and the key for a new one. c.mu is held.
func (m *Manager) opener(c *Client, owner []byte, f vfs.File) (*Open, openKey) {
	for try := byte(0); ; try++ {
		k := openKey{m.ownerHash(c, owner, try), f}
		o := c.opens[k]
		switch {
		case o == nil:
			return nil, k
		case !o.named: // a restored open belongs to the first owner with its hash
			o.owner, o.named = string(owner), true
			return o, k
		case o.owner == string(owner):
			return o, k
		}
	}
}

// HasOpen reports whether this front-end knows of an open of f by the owner.
func (m *Manager) HasOpen(c *Client, owner []byte, f vfs.File) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	o, _ := m.opener(c, owner, f)
	return o != nil
}

// Full reports whether a client has reached its limit of opens and lock-owners.
func (m *Manager) Full(c *Client) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return len(c.opens)+len(c.locks) >= m.cfg.MaxHoldings
}

// Reclaimable reports whether an owner has a file open with at least the given access and deny
// modes. CLAIM_PREVIOUS is granted only for existing state.
func (m *Manager) Reclaimable(c *Client, a *OpenArgs) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	o, _ := m.opener(c, a.Owner, a.File)
	return o != nil && a.Access&^o.access == 0 && a.Deny&^o.deny == 0
}

// PlanOpen returns the state, if any, that must be recorded with the file before Open. Between
// the two calls, the caller must exclude other opens, downgrades and closes of that file by that
// client.
func (m *Manager) PlanOpen(c *Client, a *OpenArgs) (record vfs.State, needed bool, st proto.Status) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.dead {
		return record, false, proto.ErrExpired
	}
	o, _ := m.opener(c, a.Owner, a.File)
	var was Open
	if o != nil {
		was = *o
	} else if len(c.opens)+len(c.locks) >= m.cfg.MaxHoldings {
		return record, false, proto.ErrDelay
	}
	// A retry must not conflict with its own first execution. The owner already has all that it
	// asks for, so it gains nothing.
	again := was.unknown && was.other == a.Other || a.Repeated && o != nil && a.Access&^was.access == 0 && a.Deny&^was.deny == 0
	if (a.Access&was.deny != 0 || a.Deny&was.access != 0) && !again && !a.Reclaim {
		return record, false, proto.ErrShareDenied // also by the same owner (RFC 8881 §18.16.3)
	}
	access, deny := was.access|a.Access, was.deny|a.Deny
	if st := m.shares.check(a.File, was.access, was.deny, access, deny); st != proto.OK {
		return record, false, st
	}
	a.planned = m.answerOpen(c, o, a)
	other := a.planned.Other
	record = vfs.State{
		Other: other, Kind: vfs.StateOpen, Client: c.ID,
		Access: uint8(access), Deny: uint8(deny), Owner: a.Owner,
	}
	issue{a.planned.Seq, requestOf(a)}.stamp(&record)
	covered := a.Recorded && other == a.Other && a.Access == access && a.Deny == deny
	switch {
	case o == nil:
	case a.planned.repeated:
		return record, false, proto.OK
	case o.startedBy(a):
		covered = other == o.other && o.covers(access, deny)
	case seqRecorded(other) && (o.with != 0 || o.locked):
		return record, true, proto.OK
	case other == o.other:
		// A restored open is recorded again, because Learn may have raced with its CLOSE.
		covered = !o.unknown && o.covers(access, deny)
	}
	return record, mustRecord(access, deny) && !covered, proto.OK
}

// Undo is called when an OPEN fails after record was stored. It returns the state that the owner
// previously had under that stateid, if any, for the caller to store again.
func (m *Manager) Undo(c *Client, owner []byte, f vfs.File, record vfs.State) (vfs.State, bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	o, _ := m.opener(c, owner, f)
	if c.dead || o == nil || o.other != record.Other || o.with == 0 {
		return record, false
	}
	record.Access, record.Deny = uint8(o.with), uint8(o.without)
	o.last.stamp(&record)
	return record, true
}

// mustRecord reports whether an open must be replicated.
func mustRecord(access, deny uint32) bool { return access&proto.ShareAccessWrite != 0 || deny != 0 }

// covers reports whether the open's record includes access and deny.
func (o *Open) covers(access, deny uint32) bool {
	return o.with != 0 && access&^o.with == 0 && deny&^o.without == 0
}

// Opened is the result of Open.
type Opened struct {
	Stateid
	Fresh bool          // the open is new; otherwise the caller must release its extra hold on the file
	Drop  []vfs.StateID // obsolete records
}

// Open registers an OPEN after PlanOpen. recorded says that the planned record was stored.
// All opens of one file by one owner share a stateid, whose seqid grows.
func (m *Manager) Open(c *Client, a *OpenArgs, recorded bool) (r Opened, st proto.Status) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.dead {
		return r, proto.ErrExpired
	}
	o, k := m.opener(c, a.Owner, a.File)
	ans := a.planned
	if a.planned = (answer{}); ans.Seq == 0 {
		ans = m.answerOpen(c, o, a)
	}
	if r.Fresh = o == nil; r.Fresh {
		if !m.shares.change(a.File, 0, 0, a.Access, a.Deny) {
			return Opened{}, proto.ErrShareDenied
		}
		o = &Open{key: k, owner: string(a.Owner), named: true, access: a.Access, deny: a.Deny}
		o.stateEntry = stateEntry{other: ans.Other, client: c, file: a.File, continued: c.loaded && c.v40() != nil, open: o}
		if o.inherits = c.loaded; o.inherits {
			o.asked = mode(proto.ShareAccessRead, 0)
		}
		m.enter(o)
	} else if !m.shares.change(a.File, o.access, o.deny, o.access|a.Access, o.deny|a.Deny) {
		return r, proto.ErrShareDenied
	}
	o.access, o.deny, o.idle = o.access|a.Access, o.deny|a.Deny, false
	o.grant(a)
	o.asked |= mode(a.Access, a.Deny)
	m.applyAnswer(o, a, ans)
	switch {
	case !a.Recorded:
	case a.Other != o.other:
		r.Drop = []vfs.StateID{a.Other}
		m.table.drop(a.Other)
		o.before = slices.DeleteFunc(o.before, func(e earlier) bool { return e.other == a.Other })
	case o.with == 0:
		o.with, o.without = a.Access, a.Deny
	}
	if recorded {
		o.with, o.without = o.access, o.deny
	}
	if r.Stateid = o.stateid(); ans.repeated {
		r.Stateid = ans.Stateid
	}
	return r, proto.OK
}

// enter adds a new open, whose share reservation is already counted, to the tables. c.mu is
// held.
func (m *Manager) enter(o *Open) {
	o.client.opens[o.key] = o
	m.table.put(o.other, &o.stateEntry)
	o.client.opened = true
	m.shares.link(o)
}

// forget removes an open from all tables except its client's.
func (m *Manager) forget(o *Open) {
	m.table.drop(o.other)
	for _, e := range o.before {
		m.table.drop(e.other)
	}
	m.shares.unlink(o)
	m.shares.change(o.file, o.access, o.deny, 0, 0)
}

// records returns the stateids under which o is recorded. c.mu is held.
func (o *Open) records() (all []vfs.StateID) {
	if o.with != 0 {
		all = append(all, o.other)
	}
	for _, e := range o.before {
		if e.with != 0 {
			all = append(all, e.other)
		}
	}
	return all
}

// findOpen returns the open that a stateid refers to. c.mu is held.
func (m *Manager) findOpen(c *Client, sid Stateid, f vfs.File) (*Open, proto.Status) {
	h, st := m.findOn(c, sid, f)
	if st != proto.OK {
		return nil, st
	}
	if h.lock != nil {
		return nil, proto.ErrBadStateid
	}
	return h.open, proto.OK
}

// A Change describes how a downgrade or a close alters the file's recorded state.
type Change struct {
	Put    *vfs.State    // the record to store
	Unlock []vfs.Lock    // the locks to release
	Drop   []vfs.StateID // the records to delete
	Wait   bool          // finish before replying, because the old state blocks others
	// Late says that Wait can be ignored once a witness has Proof. See lateclose.go.
	Late  bool
	Proof LateClose
	// Outdated says that the CLOSE was sent before an OPEN returned a newer stateid, so the open
	// must remain.
	Outdated bool
	// NotBefore is the time until which the CLOSE must be answered with DELAY, because it would
	// release locks that the client may still use. Linux decides again what to send when it retries.
	NotBefore cluster.Time
	// Regain says that the client claims read access from before a failover. The caller must
	// check the user's permission.
	Regain bool
	// Releases says that the open gives up a deny mode. The caller must use BeginRelease.
	Releases bool
}

// PlanDowngrade returns the Change for an OPEN_DOWNGRADE (RFC 8881 §18.18). The caller applies
// it and calls Downgrade, with the same exclusion as for PlanOpen.
func (m *Manager) PlanDowngrade(c *Client, sid Stateid, f vfs.File, access, deny uint32) (ch Change, st proto.Status) {
	c.mu.Lock()
	defer c.mu.Unlock()
	o, st := m.findOpen(c, sid, f)
	if st != proto.OK {
		return ch, st
	}
	if o.outdated(sid) || o.overtaken(sid) {
		return ch, proto.ErrOldStateid
	}
	had := o.access
	if o.inherits {
		had |= proto.ShareAccessRead
	}
	if access == 0 || access&^had != 0 || deny&^o.deny != 0 || !o.asked.make(access, deny) {
		return ch, proto.ErrInval
	}
	ch.Regain = access&^o.access != 0
	ch.Releases = deny != o.deny
	all := o.records()
	same := access == o.access && deny == o.deny && sid.Other == o.other
	if !o.recordsSeq() && (len(all) == 0 || same && o.covers(access, deny) && len(all) == 1) {
		return ch, proto.OK
	}
	ch.Wait = true // the old records have more modes, which block others
	// A recorded open stays recorded until it is closed, even if it is now read-only: its
	// stateid may lack the read bit that revive needs, and the record may be all that keeps an
	// unlinked file alive. It is stored under the stateid that the client uses, because a retry
	// will carry that one.
	ch.Put = &vfs.State{
		Other: sid.Other, Kind: vfs.StateOpen, Client: c.ID,
		Access: uint8(access), Deny: uint8(deny), Owner: []byte(o.owner),
	}
	issue{seq: o.downgradedSeq(sid)}.stamp(ch.Put)
	for _, id := range all {
		if id != sid.Other {
			ch.Drop = append(ch.Drop, id)
		}
	}
	return ch, proto.OK
}

// downgradedSeq returns the seqid that an OPEN_DOWNGRADE of sid issues. c.mu is held.
func (o *Open) downgradedSeq(sid Stateid) uint32 {
	switch {
	case sid.Seq != 0:
		return next(sid.Seq)
	case o.unknown || sid.Other != o.other:
		return next(farSeq)
	}
	return next(o.seq)
}

// Downgrade registers an OPEN_DOWNGRADE after the Change from PlanDowngrade has been applied.
func (m *Manager) Downgrade(c *Client, sid Stateid, f vfs.File, access, deny uint32, put bool) (Stateid, proto.Status) {
	c.mu.Lock()
	defer c.mu.Unlock()
	o, st := m.findOpen(c, sid, f)
	if st != proto.OK {
		return Stateid{}, st
	}
	if !m.shares.change(f, o.access, o.deny, access, deny) {
		return Stateid{}, proto.ErrInval // another open denies the access that it would regain
	}
	o.access, o.deny = access, deny
	o.users.restrict(access)
	o.asked = o.asked.within(access, deny)
	seq := o.downgradedSeq(sid)
	o.rename(sid.Other)
	o.seq, o.unknown, o.last = seq, false, issue{seq: seq}
	if put {
		o.with, o.without = access, deny
		for i := range o.before {
			o.before[i].with = 0
		}
	}
	return o.stateid(), proto.OK
}

// PlanClose returns the Change for a CLOSE (RFC 8881 §18.2), which also releases the locks held
// through the open. The caller applies it and calls Close, with the same exclusion as for
// PlanOpen.
func (m *Manager) PlanClose(c *Client, sid Stateid, f vfs.File) (ch Change, st proto.Status) {
	c.mu.Lock()
	defer c.mu.Unlock()
	o, st := m.findOpen(c, sid, f)
	if st != proto.OK {
		return ch, st
	}
	if o.outdated(sid) {
		return Change{Outdated: true}, proto.OK
	}
	if o.overtaken(sid) {
		return ch, proto.ErrOldStateid
	}
	ch.Releases = o.deny != 0
	for l := range o.locks {
		if len(l.held) > 0 && c.reopens {
			ch.NotBefore = o.reopenedBy
		}
		for _, r := range m.heldAlone(l) {
			ch.Unlock = append(ch.Unlock, vfs.Lock{Owner: l.digest, Client: c.ID, Start: r.start, End: r.end})
		}
		ch.Drop = append(ch.Drop, l.before...)
		if l.recorded {
			ch.Drop = append(ch.Drop, l.other)
		}
	}
	names := o.records()
	if i := slices.Index(names, sid.Other); i >= 0 { // drop it last, so that a retry still finds the open
		names = append(slices.Delete(names, i, i+1), sid.Other)
	}
	ch.Drop = append(ch.Drop, names...)
	// The next front-end could not tell a closed file from an idle one, so a deletion that a crash
	// loses blocks seals and lifecycle rules.
	ch.Wait, ch.Late = len(names) > 0, c.mayCloseLate(o)
	if ch.Late {
		ch.Proof = m.lateClose(o)
	}
	return ch, proto.OK
}

// Close registers a CLOSE.
func (m *Manager) Close(c *Client, sid Stateid, f vfs.File) proto.Status {
	c.mu.Lock()
	defer c.mu.Unlock()
	o, st := m.findOpen(c, sid, f)
	if st != proto.OK {
		return st
	}
	for l := range o.locks {
		m.forgetLock(l)
		c.removeLock(l)
	}
	m.forget(o)
	delete(c.opens, o.key)
	return proto.OK
}

// Unrecorded marks the unrecorded opens of f as recorded, and returns the states for the caller
// to store. The file has lost its last link and must live as long as these opens, or the front-end is stopping.
func (m *Manager) Unrecorded(f vfs.File) (all []vfs.State) {
	var opens []*Open
	m.shares.each(f, func(o *Open) { opens = append(opens, o) })
	for _, o := range opens {
		c := o.client
		c.mu.Lock()
		if !c.dead && c.opens[o.key] == o && o.with == 0 {
			o.with, o.without = o.access, o.deny
			all = append(all, o.stampedRecord())
		}
		c.mu.Unlock()
	}
	return all
}
