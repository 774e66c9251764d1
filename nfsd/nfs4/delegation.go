package nfs4

import (
	"strings"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/internal/parse"
	"github.com/hawserfs/hawser/nfsd/proto"
	"github.com/hawserfs/hawser/nfsd/state"
	"github.com/hawserfs/hawser/vfs"
)

// This file grants delegations of files in relaxed directories, in volumes that enable them.
// Sealed trees and new files follow other rules; see delegation_sealed.go and delegation_create.go.
//
// A front-end grants read delegations locally. It is notified of every change that it applies,
// whoever made it (vfs.ChangeWatcher), and recalls them then. Before it changes a file for one
// of its own clients, it waits for the others to return theirs. A failover ends all read
// delegations; see state.Manager.Revoked.
//
// Write delegations are recorded with the file, and survive a failover; see adopt. The state
// machine refuses other clients' write opens and locks until the delegation is returned. A
// read-only OPEN on any front-end sees the record at its read index, requests a recall through
// the log (vfs.FS.RecallDelegations), and is delayed. Read-only opens that already exist on
// other front-ends are unknown at the time of the grant, so those front-ends request a recall
// when they apply the record.
//
// The holder must flush when it closes the file, because space_limit is 0. The next opener, or a
// reader that causes no recall, therefore sees the file as it was closed, and a client that
// crashes loses no more data than it would without a delegation.

// testsDelegations reports whether the implementation that EXCHANGE_ID names is known to keep its locks, and to
// test its delegations, when it is told of revoked ones. See state.Client.MayHaveDelegations.
func testsDelegations(implementation string) bool {
	release, isLinux := strings.CutPrefix(implementation, "Linux ")
	return isLinux && parse.LinuxSince(release, 5, 2)
}

// delegate grants a delegation if possible, and appends that part of OPEN's result (RFC 8881
// §18.16.3).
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
		// An earlier execution of this request may have granted and recorded a delegation.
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
	switch {
	case d.Times():
		c.e.Uint32(proto.OpenDelegateWriteAttrsDeleg)
	case d.Write():
		c.e.Uint32(proto.OpenDelegateWrite)
	default:
		c.e.Uint32(proto.OpenDelegateRead)
	}
	d.Stateid().Encode(c.e)
	c.e.Bool(false) // it is not being recalled
	if d.Write() {
		// A space limit of 0 makes the client flush on close.
		c.e.Uint32(proto.LimitSize)
		c.e.Uint64(0)
	}
	// An nfsace4 that allows nothing, so the client must still send ACCESS.
	c.e.Uint32(0)
	c.e.Uint32(0)
	c.e.Uint32(0)
	c.e.String("")
}

// mayDelegate makes the cheap checks of whether an open may get a delegation. If it may not, why
// is the why_no_delegation4.
func (c *compound) mayDelegate(a *openArgs, f vfs.File, attr *vfs.Attr) (why uint32, may bool) {
	write := a.access&proto.ShareAccessWrite != 0
	switch a.wants & proto.ShareAccessWantDelegMask {
	case proto.ShareAccessWantNoPreference, proto.ShareAccessWantAnyDeleg:
	case proto.ShareAccessWantReadDeleg:
		if write {
			return proto.WNDWriteDelegNotSuppFtype, false // a read delegation would not cover the open
		}
	case proto.ShareAccessWantWriteDeleg:
		if !write {
			return proto.WNDWriteDelegNotSuppFtype, false // a write delegation needs an open for writing
		}
	default:
		return proto.WNDNotWanted, false
	}
	switch {
	case attr.Type != cluster.TypeRegular, attr.Class.Consistency != cluster.Relaxed:
		return proto.WNDNotSuppFtype, false
	case write && !c.p.cfg.DelegateWrite:
		return proto.WNDWriteDelegNotSuppFtype, false
	case write && c.at.Audited():
		// Linux would send any user's SETATTR with the credential of the user who got the delegation.
		return proto.WNDWriteDelegNotSuppFtype, false
	case attr.Nlink == 0:
		return proto.WNDResource, false
	case a.claim == proto.ClaimDelegateCur, a.claim == proto.ClaimDelegCurFH:
		return proto.WNDContention, false // the client is about to return one
	case a.claim == proto.ClaimPrevious && c.mayAccess(f, a.access) != proto.OK:
		return proto.WNDResource, false // a reclaim itself checks no permission
	case c.replay, !c.mayNotify(), !c.client.MayHaveDelegations(), c.p.cfg.Moving(f.Volume), c.p.cfg.Grace():
		return proto.WNDResource, false
	}
	v, err := c.fs.Volume(&c.req, f)
	if err != nil || !c.p.cfg.Delegate(v) {
		return proto.WNDNotSuppFtype, false
	}
	return 0, true
}

// offer delegates f, which the client has opened with the given access. If it cannot, it returns
// nil and the why_no_delegation4.
func (c *compound) offer(f vfs.File, attr *vfs.Attr, access uint32) (*state.Delegation, uint32) {
	m := c.p.state
	write := access&proto.ShareAccessWrite != 0
	if !c.recordDelegating(write) {
		return nil, proto.WNDResource
	}
	// Holding the file open keeps it alive, and subscribes to its changes.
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

// recordDelegation records a write delegation with its file. It fails if another client's
// recorded state conflicts.
func (c *compound) recordDelegation(d *state.Delegation) bool {
	c.plain()
	return c.fs.PutState(&c.req, d.File(), d.Record()) == nil
}

// quiet reports whether no other client writes the file or denies reading it, and whether its
// change attribute is still the one that the client is sent. Any later change recalls the offer,
// or is refused until the delegation is returned.
func (c *compound) quiet(d *state.Delegation) bool {
	return (d.Write() || c.noWriters(d.File())) && c.unchanged(d.File(), d.Change())
}

// noWriters reports whether no replicated state writes f or denies reading it.
func (c *compound) noWriters(f vfs.File) bool {
	if disturbed, err := c.fs.Disturbed(&c.req, f); err != nil || disturbed {
		return false
	}
	// An NFSv3 client can hold an exclusive lock without an open.
	locked, err := c.fs.TestLock(&c.req, f, vfs.Lock{End: ^uint64(0)})
	return err == nil && locked == nil
}

// unchanged reports whether f still has the change attribute.
func (c *compound) unchanged(f vfs.File, change uint64) bool {
	// Use a new request, because this one's read index predates the delegation's record.
	now, err := c.fs.Getattr(vfs.NewRequest(c.call.Context(), *c.req.Cred()), f)
	return err == nil && now.Change == change
}

// withhold hides changes to s from a client that has the file delegated, or may believe that it
// has. It can replace s.attr, and returns the attributes to send. The change attribute is not
// omitted after an OPEN in the same request.
func (c *compound) withhold(asked bitmap, s *subject) bitmap {
	c.noteDirectory(asked, s)
	if c.client == nil || s.attr == nil {
		return asked
	}
	isRegular := s.ftype == cluster.TypeRegular
	if isRegular && c.p.state.Delegated() || !s.file.Live() {
		if a := c.p.state.Shown(c.client, s.file); a != nil {
			s.attr = a
		}
	}
	if isRegular && !c.fresh && c.client.Hides(c.p.cfg.Now) {
		return asked.without(attrSet(proto.AttrChange))
	}
	return asked
}

// noDelegation appends a result without a delegation. It includes the reason if the client
// stated a preference.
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
		c.e.Bool(false) // the server will neither push nor signal a delegation later
	}
}

// delegreturn is DELEGRETURN (RFC 8881 §18.6).
func (c *compound) delegreturn() proto.Status {
	sid := state.DecodeStateid(c.d)
	switch {
	case c.d.Err() != nil:
		return proto.ErrBadxdr
	case c.minor == 0:
		return proto.ErrBadStateid // NFSv4.0 clients get no delegations
	}
	sid = c.resolve(sid)
	d := c.p.state.Returning(c.client, sid, c.cur)
	if d != nil && d.Sealed() && d.Recalled() {
		defer c.p.recalls.Wake() // the next one can be recalled
	}
	if d != nil && d.Write() {
		c.plain()
		// Unless it was recalled, the deletion is batched with others, within 100 ms.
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
