package nfs4

import (
	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/nfsd/proto"
	"github.com/hawserfs/hawser/nfsd/state"
	"github.com/hawserfs/hawser/vfs"
)

// Unsealing starts to recall the delegations under a seal, and returns the number that may still
// be in use.
func (w watcher) Unsealing(id vfs.SealID) int {
	defer w.p.recalls.Wake()
	return w.p.state.Unseal(id, w.p.cfg.Now())
}

// Serves returns the identity and its epoch.
func (w watcher) Serves() (cluster.IdentityID, uint32) { return w.p.cfg.Identity, w.p.cfg.Epoch }

// KnowsDelegations reports whether all clients have tested the delegations of earlier front-ends, so that this
// Program can recall each one that is still in use.
func (p *Program) KnowsDelegations() bool {
	return !p.state.AnyHides(p.cfg.Now()) && !p.Lost() // LetGo drops the clients
}

// sealOf returns the seal under which f may be delegated.
func (p *Program) sealOf(f vfs.File) (vfs.SealID, bool) {
	if !p.cfg.DelegateSealed || f == vfs.Root {
		return vfs.SealID{}, false
	}
	return p.fs.Sealed(f)
}

// sealable reports whether the OPEN may get a delegation if its file is sealed.
func (a *openArgs) sealable() bool {
	switch a.wants & proto.ShareAccessWantDelegMask {
	case proto.ShareAccessWantNoPreference, proto.ShareAccessWantReadDeleg, proto.ShareAccessWantAnyDeleg:
		return !a.create && !mustRecord(a) && (a.claim == proto.ClaimNull || a.claim == proto.ClaimFH)
	}
	return false
}

// delegateOnly tries to answer an OPEN with a delegation and no open, which saves the
// client a CLOSE (OPEN_XOR_DELEGATION, RFC 9754). The flag is ignored for existing files
// outside sealed trees: a recall is likely there, and would cost another OPEN.
func (c *compound) delegateOnly(a *openArgs, o *foundFile) bool {
	if a.wants&proto.ShareAccessWantOpenXorDelegation == 0 || !a.sealable() {
		return false
	}
	if seal, ok := c.p.sealOf(o.file); ok && !c.p.state.HasOpen(c.client, a.owner, o.file) {
		o.delegation = c.offerSealed(o.file, &o.attr, seal)
	}
	return o.delegation != nil
}

// offerSealed delegates a sealed file or directory, or returns nil. attr is what the
// client is shown, and may have been read before the seal.
func (c *compound) offerSealed(f vfs.File, attr *vfs.Attr, seal vfs.SealID) *state.Delegation {
	// Just after a failover, the client's delegations have not all been counted.
	if c.replay || !c.client.MayHaveDelegations() || c.client.Hides(c.p.cfg.Now) || c.p.cfg.Moving(f.Volume) {
		return nil
	}
	d := c.p.state.OfferSealed(c.client, f, c.scopeOf(f), attr, seal, c.req.Cred().UID, c.newSalt())
	if d == nil {
		return nil
	}
	ok := c.mayNotify() && c.recordDelegating(false) &&
		(attr.Type == cluster.TypeDirectory || c.noWriters(f)) && c.unchanged(f, attr.Change)
	// An unseal that starts after this check finds the offer.
	if current, sealed := c.p.sealOf(f); !ok || !sealed || current != seal {
		c.p.state.Withdraw(d)
		return nil
	}
	if !c.p.state.Grant(d) {
		return nil
	}
	return d
}

// restoreSealed restores the delegation sid if a previous front-end granted it under a
// seal whose tree has not changed since. Otherwise sid stays unknown, and counts as revoked.
//
// If the tree is being unsealed, the delegation is restored and recalled. The client can then
// take the locks that it has cached under the delegation, which a revocation would lose.
func (c *compound) restoreSealed(sid state.Stateid) proto.Status {
	claimed, ok := sid.SealedFile()
	if !ok || !c.p.cfg.DelegateSealed || c.minor == 0 || !c.p.state.Restorable(c.client, sid) {
		return proto.OK
	}
	f, seal, err := c.findSealed(claimed)
	if err != nil {
		// Linux holds back all requests while it tests stateids, so an unavailable
		// volume must not delay it indefinitely.
		if errno(err) != cluster.ESTALE && c.p.cfg.Now()-c.client.LoadedAt() < cluster.Time(c.p.cfg.Lease) {
			return proto.ErrDelay
		}
		return proto.OK
	}
	// A concurrent request must not see an offer that is about to be withdrawn.
	mu := c.p.fileLock(c.client.ID, f)
	mu.Lock()
	defer mu.Unlock()
	d := c.p.state.RestoreSealed(c.client, sid, f, c.view.Scopes(f.Volume), seal)
	if d == nil && !f.Live() { // only the stateid's MAC tells which of the two handles the client has
		f = f.Shared()
		d = c.p.state.RestoreSealed(c.client, sid, f, c.view.Scopes(f.Volume), seal)
	}
	if d == nil {
		return proto.OK
	}
	c.client.KeepHiding(c.p.cfg.Now())
	if !c.p.state.Grant(d) {
		return proto.ErrDelay // an unseal has withdrawn the offer
	}
	// An unseal that starts after this check finds the delegation.
	if current, ok := c.p.sealOf(f); !ok || current != seal {
		c.p.state.RecallSealed(d, c.p.cfg.Now())
		c.p.recalls.Wake()
	}
	return proto.OK
}

// findSealed completes the file that the stateid of a sealed delegation names.
func (c *compound) findSealed(f vfs.File) (vfs.File, vfs.SealID, error) {
	if !f.Live() {
		return c.fs.FindInSnapshot(&c.req, f.Volume, f.Snapshot, f.Ino)
	}
	return c.fs.FindSealed(&c.req, f.Volume, f.Ino)
}

// noteDirectory records, for getDirDelegation, which version of a directory the client is sent.
func (c *compound) noteDirectory(asked bitmap, s *subject) {
	if s.ftype == cluster.TypeDirectory && s.attr != nil && c.p.cfg.DelegateSealed && c.session != nil && asked.has(proto.AttrChange) {
		c.client.SawDirectory(s.file, s.attr.Change)
	}
}

// getDirDelegation is GET_DIR_DELEGATION (RFC 8881 §18.39). Only sealed directories are
// delegated, so there are no notifications. A refusal is GDD4_UNAVAIL: an error would
// fail the GETATTR that follows, and NFS4ERR_NOTSUPP stops Linux from asking again.
func (c *compound) getDirDelegation() proto.Status {
	c.d.Bool()        // gdda_signal_deleg_avail
	decodeBitmap(c.d) // gdda_notification_types
	c.d.Skip(2 * 12)  // gdda_child_attr_delay, gdda_dir_attr_delay
	decodeBitmap(c.d) // gdda_child_attributes
	decodeBitmap(c.d) // gdda_dir_attributes
	if c.d.Err() != nil {
		return proto.ErrBadxdr
	}
	attr, st := c.getattr()
	switch {
	case st != proto.OK:
		return st
	case attr.Type != cluster.TypeDirectory:
		return proto.ErrNotdir
	}
	// Linux installs the delegation before it reads the attributes in the same reply. It
	// would take a newer change attribute for its own and keep a stale listing.
	current := c.client.SawOnly(c.cur, attr.Change)
	var d *state.Delegation
	if seal, ok := c.p.sealOf(c.cur); ok && current && !c.at.Pseudo() && c.permitted(c.cur, vfs.AccessRead) == proto.OK {
		d = c.offerSealed(c.cur, attr, seal)
	}
	if d == nil {
		c.e.Uint32(proto.GDDUnavail)
		c.e.Bool(false) // gddrnf_will_signal_deleg_avail
		return proto.OK
	}
	c.setStateid(d.Stateid())
	c.e.Uint32(proto.GDDOK)
	c.e.Uint64(0) // the cookie verifier, as in READDIR
	d.Stateid().Encode(c.e)
	for range 3 { // notifications, child attributes, directory attributes
		encodeBitmap(c.e, bitmap{})
	}
	return proto.OK
}
