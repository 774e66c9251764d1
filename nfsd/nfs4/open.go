package nfs4

import (
	"encoding/binary"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/nfsd/internal/recall"
	"github.com/hawserfs/hawser/nfsd/proto"
	"github.com/hawserfs/hawser/nfsd/state"
	"github.com/hawserfs/hawser/vfs"
)

// openArgs are the arguments of OPEN.
type openArgs struct {
	access, deny, wants uint32
	owner               []byte
	create              bool
	mode                uint32 // createmode4
	verifier            uint64
	attrs               change
	claim               uint32
	name                string
	nameSt              proto.Status
	delegation          state.Stateid // for CLAIM_DELEGATE_CUR and CLAIM_DELEG_CUR_FH

	other    vfs.StateID // the stateid under which Create recorded the open; valid if recorded
	recorded bool
	created  bool // the request has created the file
	lost     bool // it reclaims an open that a recovery has dropped, which is granted like a new one
}

// decodeOpen decodes the arguments of OPEN (RFC 8881 §18.16.1). It fails for malformed or
// unsupported arguments, but leaves errors in the name and attributes in a.
func (c *compound) decodeOpen(a *openArgs) proto.Status {
	c.d.Uint32() // seqid: sessions have replaced it
	access := c.d.Uint32()
	a.access, a.wants = access&proto.ShareAccessBoth, access&^proto.ShareAccessBoth
	a.deny = c.d.Uint32()
	if c.minor == 0 && a.wants != 0 {
		a.access = 0 // NFSv4.0 has no WANT flags, so the value is invalid
	}
	c.d.Uint64() // the client id is the session's
	a.owner = c.d.Opaque(proto.OpaqueLimit)
	switch c.d.Uint32() {
	case proto.OpenNoCreate:
	case proto.OpenCreate:
		a.create = true
		if a.mode = c.d.Uint32(); c.minor == 0 && a.mode == proto.Exclusive41 {
			return proto.ErrBadxdr
		}
		switch a.mode {
		case proto.Unchecked, proto.Guarded:
			a.attrs = c.decodeAttrs(true)
		case proto.Exclusive:
			a.verifier = c.d.Uint64()
		case proto.Exclusive41:
			a.verifier = c.d.Uint64()
			a.attrs = c.decodeAttrs(true)
		default:
			return proto.ErrBadxdr
		}
	default:
		return proto.ErrBadxdr
	}
	if a.claim = c.d.Uint32(); c.minor == 0 && a.claim > proto.ClaimDelegatePrev {
		return proto.ErrBadxdr
	}
	switch a.claim {
	case proto.ClaimNull:
		a.name, a.nameSt = c.name()
	case proto.ClaimPrevious:
		c.d.Uint32() // delegate_type: delegations are not reclaimed
	case proto.ClaimFH:
	case proto.ClaimDelegateCur:
		a.delegation = c.stateid()
		a.name, a.nameSt = c.name()
	case proto.ClaimDelegCurFH:
		a.delegation = c.stateid()
	case proto.ClaimDelegatePrev, proto.ClaimDelegPrevFH:
		return proto.ErrNotsupp
	default:
		return proto.ErrBadxdr
	}
	switch {
	case c.d.Err() != nil:
		return proto.ErrBadxdr
	case a.access == 0 || a.deny > proto.ShareDenyBoth:
		return proto.ErrInval
	case a.create && a.claim != proto.ClaimNull:
		return proto.ErrInval
	case c.minor == 0 && a.claim == proto.ClaimDelegateCur:
		return proto.ErrBadStateid // NFSv4.0 clients get no delegations
	}
	return proto.OK
}

// open is OPEN (RFC 8881 §18.16). It returns INVAL only for arguments that no correct client
// sends, because Linux would stop using CLAIM_FH on the whole mount.
func (c *compound) open() proto.Status {
	var a openArgs
	if st := c.decodeOpen(&a); st != proto.OK {
		return st
	}
	lost, st := c.admitClaim(a.claim == proto.ClaimPrevious, a.deny != 0)
	if st != proto.OK {
		return st
	}
	a.lost = lost
	c.settleForOpen(&a)
	writes := a.create || a.access&proto.ShareAccessWrite != 0
	if writes && c.at.ChangeWaits(c.user) {
		return c.awaitRule()
	}
	if c.at.ReadOnly() {
		if st := c.checkReadOnlyOpen(&a); st != proto.OK {
			return st
		}
	}
	found, sid, st := c.findAndHold(&a)
	c.note.noteOpen(&a, &found, st)
	if st != proto.OK {
		return st
	}
	c.reopened(found.file)
	c.setCurAttr(found.file, &found.attr)
	c.setStateid(sid)
	sid.Encode(c.e)
	c.changeInfo(found.change)
	// After OPEN4_RESULT_PRESERVE_UNLINKED, Linux would keep the cached name of a file that another client has removed.
	flags := uint32(proto.OpenResultLocktypePosix)
	if c.mayNotify() {
		flags |= proto.OpenResultMayNotifyLock
	}
	if found.noOpen {
		flags |= proto.OpenResultNoOpenStateid
		c.setStateid(found.delegation.Stateid())
	}
	c.e.Uint32(flags)
	encodeBitmap(c.e, found.set)
	c.delegate(&a, &found)
	return proto.OK
}

// find looks up or creates the file, and checks that the user may open it.
func (c *compound) find(a *openArgs) (o foundFile, st proto.Status) {
	if a.create {
		return c.findOrCreate(a)
	}
	switch {
	case a.claim != proto.ClaimNull && a.claim != proto.ClaimDelegateCur:
		now, st := c.getattr()
		if st != proto.OK {
			return o, st
		}
		o.file, o.attr = c.cur, *now
		o.change = vfs.ChangeInfo{Before: now.Change, After: now.Change}
	case a.nameSt != proto.OK:
		return o, a.nameSt
	default:
		dir, err := c.fs.Getattr(&c.req, c.cur)
		if err != nil {
			return o, status(err)
		}
		o.change = vfs.ChangeInfo{Before: dir.Change, After: dir.Change}
		if o.file, o.attr, err = c.fs.Lookup(&c.req, c.cur, a.name); err != nil {
			return o, status(err)
		}
	}
	switch st = openable(o.attr.Type); {
	case st == proto.OK && a.lost:
		if st = c.mayAccessOrOwns(o.file, a.access); st == proto.ErrAccess && c.lockedBefore(a, o.file) {
			return o, proto.OK
		}
		return o, st
	case st != proto.OK || a.claim == proto.ClaimPrevious:
		return o, st
	case a.claim == proto.ClaimDelegateCur || a.claim == proto.ClaimDelegCurFH:
		other, st := c.p.state.Claim(c.client, c.resolve(a.delegation), o.file, a.access, c.req.Cred().UID)
		if other {
			st = c.mayAccess(o.file, a.access)
		}
		return o, st
	}
	if st = c.mayAccess(o.file, a.access); st == proto.OK {
		st = c.undelegate(o.file, c.openConflict(a))
	}
	if st != proto.OK || o.attr.Class.Consistency != cluster.Relaxed {
		return o, st
	}
	// A holder may have written its data and times back since the attributes were read.
	var err error
	o.attr, err = c.fs.Getattr(&c.req, o.file)
	return o, status(err)
}

// disturbs reports whether the open conflicts with other clients' read delegations.
func (a *openArgs) disturbs() bool {
	return a.access&proto.ShareAccessWrite != 0 || a.deny&proto.ShareDenyRead != 0 || a.attrs.set.Mask&cluster.SetSize != 0
}

// openConflict returns the access that selects the delegations to recall for an open.
//
// A holder opens a delegated file without a request. Its OPEN therefore comes from a cache that
// does not know of the delegation, such as a second mount with other options, unless it repeats the
// OPEN that was granted the delegation.
func (c *compound) openConflict(a *openArgs) recall.Access {
	access := recall.Read
	if a.disturbs() {
		access = recall.Modify
	}
	if c.replay {
		return access
	}
	return access | recall.OwnTimes | recall.OwnData
}

// openable checks that a file type can be opened. All special files get SYMLINK, which makes
// Linux look the file up again and open it locally.
func openable(t vfs.FileType) proto.Status {
	switch t {
	case cluster.TypeRegular:
		return proto.OK
	case cluster.TypeDirectory:
		return proto.ErrIsdir
	}
	return proto.ErrSymlink
}

// mayAccess checks that the user may open f with the given share access. Execute permission
// allows reading, because a client must read a file to execute it.
func (c *compound) mayAccess(f vfs.File, access uint32) proto.Status {
	var want uint32
	if access&proto.ShareAccessRead != 0 {
		want |= vfs.AccessRead | vfs.AccessExecute
	}
	if access&proto.ShareAccessWrite != 0 {
		want |= vfs.AccessModify
	}
	got, err := c.fs.Access(&c.req, f, want)
	switch {
	case err != nil:
		return status(err)
	case access&proto.ShareAccessRead != 0 && got&(vfs.AccessRead|vfs.AccessExecute) == 0,
		access&proto.ShareAccessWrite != 0 && got&vfs.AccessModify == 0:
		return proto.ErrAccess
	}
	return proto.OK
}

// createHow maps createmode4 to the file system's modes.
var createHow = [...]vfs.CreateHow{
	proto.Unchecked: vfs.Unchecked, proto.Guarded: vfs.Guarded,
	proto.Exclusive: vfs.Exclusive, proto.Exclusive41: vfs.Exclusive,
}

func (c *compound) findOrCreate(a *openArgs) (o foundFile, st proto.Status) {
	switch {
	case a.nameSt != proto.OK:
		return o, a.nameSt
	case a.attrs.status != proto.OK:
		return o, a.attrs.status
	case !c.replay:
		if st := c.checkCreate(a); st != proto.OK {
			return o, st
		}
	}
	if a.mode == proto.Unchecked { // the other modes open no file that another client has created
		if st := c.undelegateName(c.cur, a.name, c.openConflict(a)); st != proto.OK {
			return o, st
		}
	}
	args := vfs.CreateArgs{
		Type: cluster.TypeRegular, How: createHow[a.mode], Verifier: c.exclusive(a), Attr: a.attrs.set,
	}
	if mustRecord(a) || a.truncates() { // Create then checks the open before it truncates
		a.other = c.p.state.NewOther(c.client, state.KindCreate, a.access, a.owner, vfs.File{}, c.newSalt())
		a.recorded = true
		args.Open = &vfs.State{
			Other: a.other, Kind: vfs.StateOpen, Client: c.client.ID,
			Access: uint8(a.access), Deny: uint8(a.deny), Owner: a.owner,
		}
		args.Delegation, args.DelegationOnly = c.planDelegation(a), a.delegationSuffices()
	}
	made, err := c.fs.Create(&c.req, c.cur, a.name, args)
	if errno(err) == cluster.ESHARE {
		// A retry always tries again, because its first execution may have expired the
		// conflicting client before the failover.
		if c.yieldShares(a) || c.replay {
			made, err = c.fs.Create(&c.req, c.cur, a.name, args)
		}
	}
	if err != nil {
		return o, a.attrs.failure(err)
	}
	a.created = made.Created
	if made.Delegated && a.delegationSuffices() {
		a.recorded = false
	}
	if a.recorded && c.replay {
		a.recorded = c.isRecorded(made.File, a.other)
	}
	// Create has checked the permission for an open that it recorded, and the creator
	// needs none. A stored result, however, may be that of another user's request.
	checked := (made.Created || args.Open != nil) && (!c.replay || made.Attr.UID == c.req.Cred().UID)
	if st = openable(made.Attr.Type); st == proto.OK && !checked {
		st = c.mayAccess(made.File, a.access)
	}
	if st != proto.OK && a.recorded {
		c.dropState(made.File, a.other)
	}
	return foundFile{file: made.File, attr: made.Attr, change: made.Dir, set: a.attrs.done(made.Set), delegated: made.Delegated}, st
}

// checkCreate makes the checks that Create cannot, before it creates or truncates the
// file: those against the client's limit and against opens that are not replicated.
func (c *compound) checkCreate(a *openArgs) proto.Status {
	m := c.p.state
	full := m.Full(c.client)
	if !full && (!a.truncates() || a.access&proto.ShareAccessWrite != 0 && a.deny == 0) {
		return proto.OK
	}
	f, _, err := c.fs.Lookup(&c.req, c.cur, a.name)
	switch {
	case errno(err) == cluster.ENOENT && full:
		return proto.ErrDelay
	case errno(err) == cluster.ENOENT:
		return proto.OK
	case err != nil:
		return status(err)
	case !a.truncates():
		return proto.OK
	case a.access&proto.ShareAccessWrite == 0:
		if err := c.fs.Denied(&c.req, f, vfs.StateID{}, vfs.AccessModify); err != nil {
			return denyStatus(err, proto.ErrShareDenied)
		}
	}
	args := state.OpenArgs{Owner: a.owner, File: f, Access: a.access, Deny: a.deny}
	_, _, st := m.PlanOpen(c.client, &args)
	if st == proto.ErrShareDenied && c.expireHolders(f) {
		_, _, st = m.PlanOpen(c.client, &args)
	}
	return st
}

// truncates reports whether the open empties a file that exists.
func (a *openArgs) truncates() bool {
	return a.mode == proto.Unchecked && a.attrs.set.Mask&cluster.SetSize != 0 && a.attrs.set.Size == 0
}

// expireHolders expires the clients here that have f open and whose lease has ended.
// It reports whether there were any.
func (c *compound) expireHolders(f vfs.File) bool {
	gone := c.p.state.ExpireHolders(f, c.p.cfg.Now())
	c.p.expire(c.call.Context(), gone)
	return len(gone) > 0
}

// isRecorded reports whether f has a record under the stateid other, and assumes so after an
// error. A record from before a failover may have been dropped because its owner already had the
// file open.
func (c *compound) isRecorded(f vfs.File, other vfs.StateID) bool {
	has, st := c.hasRecord(f, other)
	return has || st != proto.OK
}

// mustRecord reports whether an open must be replicated.
func mustRecord(a *openArgs) bool { return a.access&proto.ShareAccessWrite != 0 || a.deny != 0 }

// yieldShares is yieldFile for the file that an OPEN names.
func (c *compound) yieldShares(a *openArgs) bool {
	f, _, err := c.fs.Lookup(&c.req, c.cur, a.name)
	return err == nil && c.yieldFile(f, a.access, a.deny)
}

// yieldFile expires the clients whose recorded opens of f conflict with access and deny, and
// whose leases have ended. It reports whether the caller should retry.
func (c *compound) yieldFile(f vfs.File, access, deny uint32) bool {
	states, err := c.fs.States(&c.req, f)
	if err != nil {
		return false
	}
	some := false
	for i := range states {
		s := &states[i]
		if s.Kind == vfs.StateOpen && s.Client != c.client.ID &&
			(access&uint32(s.Deny) != 0 || deny&uint32(s.Access) != 0) {
			some = c.yield(s.Client) || some
		}
	}
	return some
}

// dropState deletes the record of a state. It only logs a failure, because the client could do
// nothing about it, and the record is deleted with the client at the latest.
func (c *compound) dropState(f vfs.File, other vfs.StateID) {
	c.plain()
	if err := c.fs.DropState(&c.req, f, other, true); err != nil {
		c.p.log.Warn("failed to delete the record of a rejected or closed open", "client", c.client.Owner, "err", err)
	}
}

// exclusive returns the verifier that the file system stores for an exclusive create: a hash of
// the client's verifier and its name. Linux derives verifiers from the uptime and a process id,
// so two clients can send the same one, and both would believe that they had created the file.
func (c *compound) exclusive(a *openArgs) uint64 {
	if createHow[a.mode] != vfs.Exclusive {
		return 0
	}
	d := c.p.digest(c.client.LockName(), string(binary.BigEndian.AppendUint64(nil, a.verifier)))
	return binary.BigEndian.Uint64(d[:])
}

// hold registers an open. It holds the file open in the file system, so that the file survives
// the removal of its last name, and records the open with the file if it must be replicated.
func (c *compound) hold(a *openArgs, f vfs.File) (state.Stateid, proto.Status) {
	mu := c.p.fileLock(c.client.ID, f)
	mu.Lock()
	defer mu.Unlock()
	if st := c.finishCloses(a, f); st != proto.OK {
		return state.Stateid{}, st
	}
	if err := c.fs.Open(&c.req, f); err != nil {
		return state.Stateid{}, status(err)
	}
	args := state.OpenArgs{
		Owner: a.owner, File: f, Access: a.access, Deny: a.deny, UID: c.req.Cred().UID, Other: a.other, Recorded: a.recorded,
		Reclaim: a.claim == proto.ClaimPrevious && !a.lost, Repeated: c.replay, Created: a.created, Now: c.p.cfg.Now(),
	}
	o, st := c.register(&args)
	if st != proto.OK || !o.Fresh {
		c.fs.Close(f) // the open failed, or already holds the file
	}
	if st != proto.OK && args.Recorded {
		c.dropState(f, args.Other)
	}
	for _, id := range o.Drop {
		c.dropState(f, id)
	}
	return o.Stateid, st
}

// register adds an open to the client's state, after restoring what it had of the file before a failover.
func (c *compound) register(a *state.OpenArgs) (o state.Opened, st proto.Status) {
	m := c.p.state
	if c.client.Loaded() && !m.HasOpen(c.client, a.Owner, a.File) {
		if st := c.restoreFile(a.File, state.Stateid{}); st != proto.OK {
			return o, st
		}
	}
	if a.Reclaim && !m.Reclaimable(c.client, a) {
		return o, proto.ErrNoGrace // no state was lost, and others may hold what this client does not
	}
	if !a.Recorded {
		a.Other = m.NewOther(c.client, state.KindOpen, a.Access, a.Owner, a.File, c.newSalt())
	}
	for try := 0; ; try++ {
		o, st = c.tryHold(a)
		if st != proto.ErrShareDenied || try > 0 {
			return o, st
		}
		expired := c.expireHolders(a.File)
		if !c.yieldFile(a.File, a.Access, a.Deny) && !expired {
			return o, st
		}
	}
}

func (c *compound) tryHold(a *state.OpenArgs) (o state.Opened, st proto.Status) {
	m := c.p.state
	record, needed, st := m.PlanOpen(c.client, a)
	if st != proto.OK {
		return o, st
	}
	if !needed && !a.Recorded {
		// No command will check the open, so check the recorded deny modes here.
		var want uint32
		if a.Access&proto.ShareAccessRead != 0 {
			want = vfs.AccessRead
		}
		if a.Access&proto.ShareAccessWrite != 0 {
			want |= vfs.AccessModify
		}
		if err := c.fs.Denied(&c.req, a.File, record.Other, want); err != nil {
			return o, denyStatus(err, proto.ErrShareDenied)
		}
	}
	if needed {
		c.plain()
		if err := c.fs.PutState(&c.req, a.File, record); err != nil {
			return o, status(err)
		}
	}
	o, st = m.Open(c.client, a, needed)
	if st != proto.OK && needed {
		c.undo(a, record)
	}
	return o, st
}

// undo rolls back the record of an OPEN that failed after it was stored.
func (c *compound) undo(a *state.OpenArgs, record vfs.State) {
	had, ok := c.p.state.Undo(c.client, a.Owner, a.File, record)
	if !ok {
		c.dropState(a.File, record.Other)
		return
	}
	c.plain()
	if err := c.fs.PutState(&c.req, a.File, had); err != nil {
		c.p.log.Warn("failed to roll back open record; it keeps extra share modes until the file is closed", "client", c.client.Owner, "err", err)
	}
}

// openDowngrade is OPEN_DOWNGRADE (RFC 8881 §18.18).
func (c *compound) openDowngrade() proto.Status {
	sid := c.stateid()
	c.d.Uint32() // seqid
	access := c.d.Uint32() & proto.ShareAccessBoth
	deny := c.d.Uint32()
	if c.d.Err() != nil {
		return proto.ErrBadxdr
	}
	if st := c.holder(sid); st != proto.OK {
		return st
	}
	sid = c.resolve(sid)
	mu := c.p.fileLock(c.client.ID, c.cur)
	mu.Lock()
	defer mu.Unlock()
	ch, st := c.p.state.PlanDowngrade(c.client, sid, c.cur, access, deny)
	if c.restoreUnknown(&st, sid, c.cur) {
		ch, st = c.p.state.PlanDowngrade(c.client, sid, c.cur, access, deny)
	}
	if st != proto.OK {
		return c.wireStatus(st)
	}
	if ch.Regain && c.permitted(c.cur, vfs.AccessRead) != proto.OK {
		return proto.ErrInval
	}
	if ch.Releases {
		c.p.state.BeginRelease(c.cur)
		defer c.p.state.EndRelease(c.cur)
	}
	switch st := c.apply(&ch); st {
	case proto.OK:
	case proto.ErrShareDenied: // another open denies the access that it would regain
		return proto.ErrInval
	default:
		return st
	}
	sid, st = c.p.state.Downgrade(c.client, sid, c.cur, access, deny, ch.Put != nil)
	if st != proto.OK {
		return c.wireStatus(st)
	}
	return c.returnStateid(sid)
}

// apply executes a Change of an open of the current file in the file system.
func (c *compound) apply(ch *state.Change) proto.Status {
	c.plain()
	for _, l := range ch.Unlock {
		if err := c.fs.Unlock(&c.req, c.cur, l); err != nil {
			return status(err)
		}
	}
	if ch.Put != nil {
		if err := c.fs.PutState(&c.req, c.cur, *ch.Put); err != nil {
			return status(err)
		}
	}
	for _, id := range ch.Drop {
		if err := c.fs.DropState(&c.req, c.cur, id, ch.Wait); err != nil {
			return status(err)
		}
	}
	return proto.OK
}

// close is CLOSE (RFC 8881 §18.2). It returns the special invalid stateid.
func (c *compound) close() proto.Status {
	c.d.Uint32() // seqid
	sid := c.stateid()
	if c.d.Err() != nil {
		return proto.ErrBadxdr
	}
	if st := c.holder(sid); st != proto.OK {
		return st
	}
	sid = c.resolve(sid)
	mu := c.p.fileLock(c.client.ID, c.cur)
	mu.Lock()
	defer mu.Unlock()
	ch, st := c.p.state.PlanClose(c.client, sid, c.cur)
	if c.restoreUnknown(&st, sid, c.cur) {
		ch, st = c.p.state.PlanClose(c.client, sid, c.cur)
	}
	if ch.Releases {
		c.p.state.BeginRelease(c.cur)
		defer c.p.state.EndRelease(c.cur)
	}
	switch {
	case st == proto.OK && ch.Outdated:
	case st == proto.OK && c.p.cfg.Now() < ch.NotBefore:
		return proto.ErrDelay
	case st == proto.OK:
		if c.closeInBatch(&ch) {
			ch.Drop = nil
		}
		if st := c.apply(&ch); st != proto.OK {
			return st
		}
		if st := c.p.state.Close(c.client, sid, c.cur); st != proto.OK {
			return c.wireStatus(st)
		}
		c.fs.Close(c.cur)
	case (st == state.Unknown || st == proto.ErrStale) && c.replay && c.p.state.Genuine(c.client, sid, c.cur):
		// An earlier execution of this request closed the file before a failover. If
		// the file was unlinked, that also deleted it.
	case st == proto.ErrStale && !c.cur.Live() && c.p.state.Genuine(c.client, sid, c.cur):
		// The snapshot was deleted before this front-end had restored the open, so nothing is left of it.
	default:
		return c.wireStatus(st)
	}
	return c.returnStateid(state.Invalid)
}
