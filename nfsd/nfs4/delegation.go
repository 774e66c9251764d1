package nfs4

import (
	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/nfsd/proto"
	"github.com/hawserfs/hawser/nfsd/state"
	"github.com/hawserfs/hawser/vfs"
)

// Delegations are of files in relaxed directories, and of volumes for which they are
// switched on. Those in sealed trees follow other rules: see delegation_sealed.go.
//
// Those to read a front-end grants by itself: it hears of every change that it applies
// (vfs.ChangeWatcher), whoever made it, and has them recalled then. Before it changes
// such a file for a client itself, it has those of other clients returned. A take-over
// ends all of them: see state.Manager.Revoked.
//
// Those to write are recorded with the file: what others open to write, or lock, is
// refused in the state machine until they are returned; what others open to read is put
// off by whatever front-end, which sees the record at the read index of the OPEN. It has
// the holder's front-end told through the same log (vfs.FS.RecallDelegations). What is
// open for reading elsewhere when one is granted, nobody knows: the front-end that has it
// open has the delegation recalled when it applies the record. A holder has to write what
// it has back when it closes the file (space_limit is 0), so that whoever opens it next,
// or reads it without having it recalled, sees what was closed; and what is lost with a
// client is what would be without. They go on after a take-over: see adopt.

// delegate answers what OPEN says of delegations (RFC 8881 §18.16.3).
func (c *compound) delegate(a *openArgs, o *foundFile) {
	c.fresh = true
	if o.delegation != nil {
		c.encodeDelegation(o.delegation)
		return
	}
	f, attr := o.file, &o.attr
	if c.minor > 0 && a.sealable() {
		if seal, ok := c.p.sealOf(f); ok {
			if d := c.offerSealed(f, attr, seal); d != nil {
				c.encodeDelegation(d)
			} else {
				c.noDelegation(a.wants, proto.WNDResource)
			}
			return
		}
	}
	if c.p.cfg.Delegate == nil || c.minor == 0 || !f.Live() {
		c.noDelegation(a.wants, proto.WNDNotSuppFtype)
		return
	}
	why, may := c.mayDelegate(a, f, attr)
	if c.replay && a.access&proto.ShareAccessWrite != 0 {
		// What this very request was granted, before it was answered, is recorded.
		other := c.p.state.NewOther(c.client, state.KindDelegation, a.access, nil, f, c.newSalt())
		if d := c.p.state.Again(c.client, other, f); d != nil {
			c.encodeDelegation(d)
			return
		}
	}
	if !may {
		c.noDelegation(a.wants, why)
		return
	}
	access := a.access
	if access&proto.ShareAccessWrite == 0 {
		access = proto.ShareAccessRead
	}
	d, why := c.offer(f, attr, access)
	if d == nil {
		c.noDelegation(a.wants, why)
		return
	}
	c.encodeDelegation(d)
}

// encodeDelegation appends a delegation (open_read_delegation4, open_write_delegation4).
func (c *compound) encodeDelegation(d *state.Delegation) {
	if d.Write() {
		c.e.Uint32(proto.OpenDelegateWrite)
	} else {
		c.e.Uint32(proto.OpenDelegateRead)
	}
	d.Stateid().Encode(c.e)
	c.e.Bool(false) // it is not being recalled
	if d.Write() {
		// Nothing that is not written back may be left when the file is closed.
		c.e.Uint32(proto.LimitSize)
		c.e.Uint64(0)
	}
	// An nfsace4 that saves nobody an ACCESS: it allows nothing to nobody.
	c.e.Uint32(0)
	c.e.Uint32(0)
	c.e.Uint32(0)
	c.e.String("")
}

// mayDelegate says whether an open may get a delegation, as far as it is easily known,
// or why not.
func (c *compound) mayDelegate(a *openArgs, f vfs.File, attr *vfs.Attr) (why uint32, may bool) {
	write := a.access&proto.ShareAccessWrite != 0
	switch a.wants & proto.ShareAccessWantDelegMask {
	case proto.ShareAccessWantNoPreference, proto.ShareAccessWantAnyDeleg:
	case proto.ShareAccessWantReadDeleg:
		if write {
			return proto.WNDWriteDelegNotSuppFtype, false // it could not be to read only
		}
	case proto.ShareAccessWantWriteDeleg:
		if !write {
			return proto.WNDWriteDelegNotSuppFtype, false // who may not write gets none
		}
	default:
		return proto.WNDNotWanted, false
	}
	switch {
	case attr.Type != cluster.TypeRegular, attr.Class.Consistency != cluster.Relaxed:
		return proto.WNDNotSuppFtype, false
	case write && !c.p.cfg.DelegateWrite:
		return proto.WNDWriteDelegNotSuppFtype, false
	case attr.Nlink == 0:
		return proto.WNDResource, false
	case a.claim == proto.ClaimDelegateCur, a.claim == proto.ClaimDelegCurFH:
		return proto.WNDContention, false // the client is about to return one
	case a.claim == proto.ClaimPrevious && c.mayAccess(f, a.access) != proto.OK:
		return proto.WNDResource, false // a reclaim itself checks no permission
	case c.replay, !c.mayNotify():
		return proto.WNDResource, false
	}
	v, err := c.fs.Volume(&c.req, f)
	if err != nil || !c.p.cfg.Delegate(v) {
		return proto.WNDNotSuppFtype, false
	}
	return 0, true
}

// offer delegates f, opened with the access, to the client, or says why it does not.
func (c *compound) offer(f vfs.File, attr *vfs.Attr, access uint32) (*state.Delegation, uint32) {
	m := c.p.state
	write := access&proto.ShareAccessWrite != 0
	if !c.recordDelegating(write) {
		return nil, proto.WNDResource
	}
	// The file stays while it is delegated, and its changes are told of.
	if c.fs.Open(&c.req, f) != nil {
		return nil, proto.WNDResource
	}
	other := m.NewOther(c.client, state.KindDelegation, access, nil, f, c.newSalt())
	d, why := m.Offer(c.client, f, attr, access, c.req.Cred().UID, other, c.p.cfg.Now())
	if d != nil {
		d.SetScope(c.scopeOf(f))
	}
	if d != nil && (write && !c.recordDelegation(d) || !c.quiet(d) || !m.Grant(d)) {
		m.Withdraw(d)
		c.p.dropRecord(c.call.Context(), d)
		d, why = nil, proto.WNDContention
	}
	if d == nil {
		c.fs.Close(f)
	}
	return d, why
}

// recordDelegating stores in the client's record, for the next front-end, that it may have
// delegations. It reports whether that succeeded.
func (c *compound) recordDelegating(write bool) bool {
	if c.client.Delegating(write) {
		return true
	}
	c.p.state.SetDelegating(c.client, write)
	if c.p.record(c.call.Context(), c.client.ID) != proto.OK {
		return false
	}
	c.client.DelegatingRecorded(write)
	return true
}

// recordDelegation records a delegation to write with the file, unless something that is
// recorded of others speaks against it.
func (c *compound) recordDelegation(d *state.Delegation) bool {
	c.plain()
	return c.fs.PutState(&c.req, d.File(), d.Record()) == nil
}

// quiet reports whether nobody else writes the file, or keeps others from reading it, and
// whether it still is what the client is shown. What changes from now on recalls the offer,
// or is refused until it has been returned.
func (c *compound) quiet(d *state.Delegation) bool {
	return (d.Write() || c.noWriters(d.File())) && c.unchanged(d.File(), d.Change())
}

// noWriters reports whether no replicated state writes f or denies reading it.
func (c *compound) noWriters(f vfs.File) bool {
	states, err := c.fs.States(&c.req, f)
	if err != nil {
		return false
	}
	for i := range states {
		if s := &states[i]; s.Kind == vfs.StateCopy || s.Kind == vfs.StateDelegation || s.Disturbs() {
			return false
		}
	}
	// An NFSv3 client can hold an exclusive lock without an open.
	locked, err := c.fs.TestLock(&c.req, f, vfs.Lock{End: ^uint64(0)})
	return err == nil && locked == nil
}

// unchanged reports whether f still has the change attribute.
func (c *compound) unchanged(f vfs.File, change uint64) bool {
	// Not as this request has agreed to see it, but as it is, the record included.
	now, err := c.fs.Getattr(vfs.NewRequest(c.call.Context(), *c.req.Cred()), f)
	return err == nil && now.Change == change
}

// withhold leaves out of what is asked of s what the client must not see yet, since it has,
// or may believe to have, the file delegated. What it opens, it has not.
func (c *compound) withhold(asked bitmap, s *subject) bitmap {
	c.noteDirectory(asked, s)
	if c.client == nil || s.attr == nil || s.ftype != cluster.TypeRegular {
		return asked
	}
	if c.p.state.Delegated() {
		if a := c.p.state.Shown(c.client, s.file); a != nil {
			s.attr = a
		}
	}
	if !c.fresh && c.client.Hides(c.p.cfg.Now) {
		return asked.without(attrSet(proto.AttrChange))
	}
	return asked
}

// noDelegation appends that there is none, and why, to a client that has said
// what it wants.
func (c *compound) noDelegation(wants, why uint32) {
	switch wants & proto.ShareAccessWantDelegMask {
	case proto.ShareAccessWantNoPreference:
		c.e.Uint32(proto.OpenDelegateNone)
		return
	case proto.ShareAccessWantNoDeleg:
		why = proto.WNDNotWanted
	case proto.ShareAccessWantCancel:
		why = proto.WNDCancelled
	}
	c.e.Uint32(proto.OpenDelegateNoneExt)
	c.e.Uint32(why)
	if why == proto.WNDContention || why == proto.WNDResource {
		c.e.Bool(false) // the client will not be told when that changes
	}
}

// delegreturn is DELEGRETURN (RFC 8881 §18.6).
func (c *compound) delegreturn() proto.Status {
	sid := state.DecodeStateid(c.d)
	switch {
	case c.d.Err() != nil:
		return proto.ErrBadxdr
	case c.minor == 0:
		return proto.ErrBadStateid // there are none
	}
	sid = c.resolve(sid)
	d := c.p.state.Returning(c.client, sid, c.cur)
	if d != nil && d.Sealed() && d.Recalled() {
		defer c.p.recalls.Wake() // the next one can be recalled
	}
	if d != nil && d.Write() {
		// If nobody waits for it, it goes with others, within 100 ms.
		c.plain()
		if err := c.fs.DropState(&c.req, c.cur, sid.Other, d.Recalled()); err != nil && errno(err) != cluster.ESTALE {
			return status(err)
		}
	}
	held, st := c.p.state.Return(c.client, sid, c.cur)
	if held {
		c.fs.Close(c.cur)
	}
	return st
}
