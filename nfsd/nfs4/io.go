package nfs4

import (
	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/nfsd/internal/recall"
	"github.com/hawserfs/hawser/nfsd/proto"
	"github.com/hawserfs/hawser/nfsd/state"
	"github.com/hawserfs/hawser/vfs"
)

// stateid decodes a stateid4.
func (c *compound) stateid() state.Stateid { return state.DecodeStateid(c.d) }

// resolve replaces the special stateid that stands for the current one (RFC 8881 §16.2.3.1.2).
// The result has seqid 0, which matches any.
func (c *compound) resolve(sid state.Stateid) state.Stateid {
	if c.minor > 0 && sid == state.Current && c.hasSid {
		sid = c.sid
		sid.Seq = 0
	}
	return sid
}

// setStateid makes sid the current stateid.
func (c *compound) setStateid(sid state.Stateid) { c.sid, c.hasSid = sid, true }

// returnStateid ends an operation whose result is a stateid, which becomes the current one.
func (c *compound) returnStateid(sid state.Stateid) proto.Status {
	c.setStateid(sid)
	sid.Encode(c.e)
	return proto.OK
}

// checkIO checks that the stateid, or the user if the stateid is special, has the given access
// to f's data: proto.ShareAccessRead or proto.ShareAccessWrite. It also recalls other clients'
// conflicting delegations.
func (c *compound) checkIO(sid state.Stateid, f vfs.File, access uint32) proto.Status {
	if c.layout != nil {
		return c.checkDirectIO(sid, access)
	}
	if c.mayHaveLayout(proto.ShareAccessWrite) {
		c.req.Fresh() // the client must see what it wrote through other nodes
	}
	st := c.checkRight(sid, f, access)
	switch {
	case st != proto.OK:
	case access == proto.ShareAccessWrite && c.resolve(sid).Special():
		return c.undelegate(f, recall.Modify)
	case access == proto.ShareAccessWrite:
		return c.undelegate(f, recall.ModifyOpen)
	case c.resolve(sid).Special():
		return c.undelegate(f, recall.Read)
	}
	return st
}

func (c *compound) checkRight(sid state.Stateid, f vfs.File, access uint32) proto.Status {
	sid = c.resolve(sid)
	want := vfs.AccessRead
	if access == proto.ShareAccessWrite {
		want = vfs.AccessModify
	}
	if !sid.Special() {
		other, st := c.opened(sid, f, access)
		switch {
		case other:
			return c.authorize(sid, f, access)
		case st != proto.ErrOpenmode || access != proto.ShareAccessRead:
			return st
		}
		// A client may need to read around the range that it writes (RFC 8881 §9.1.2). Allow
		// that if the user has read permission.
		if st := c.permitted(f, want); st != proto.OK {
			return proto.ErrOpenmode
		}
		return proto.OK
	}
	if err := c.fs.Denied(&c.req, f, vfs.StateID{}, want); err != nil {
		return denyStatus(err, proto.ErrLocked)
	}
	return c.permitted(f, want)
}

// opened checks that a stateid, which must not be special, gives access to f's data. If other is
// true, the caller must check the user's permission.
func (c *compound) opened(sid state.Stateid, f vfs.File, access uint32) (other bool, st proto.Status) {
	if st := c.holder(sid); st != proto.OK {
		return false, st
	}
	if st := c.restoreSealed(sid); st != proto.OK {
		return false, st
	}
	if access == proto.ShareAccessRead && c.p.state.InheritedLock(c.client, sid, f) {
		return true, proto.OK
	}
	uid := c.req.Cred().UID
	other, st = c.p.state.CheckIO(c.client, sid, f, access, uid)
	if c.restoreUnknown(&st, sid, f) {
		other, st = c.p.state.CheckIO(c.client, sid, f, access, uid)
	}
	return other, c.wireStatus(st)
}

// authorize checks the permission of a user who is not known to have opened f for access.
//
// After a takeover or a move, no opener is known. The file's owner then passes whatever the mode
// is, because it may have created the file read-only, and a user is checked only once.
func (c *compound) authorize(sid state.Stateid, f vfs.File, access uint32) proto.Status {
	if !c.client.Loaded() {
		return c.mayAccess(f, access)
	}
	st := c.mayAccessOrOwns(f, access)
	if st == proto.OK {
		c.p.state.Authorize(c.client, sid, f, access, c.req.Cred().UID)
	}
	return st
}

// mayAccessOrOwns is mayAccess, except that the owner of a live file always passes.
func (c *compound) mayAccessOrOwns(f vfs.File, access uint32) proto.Status {
	st := c.mayAccess(f, access)
	if st == proto.ErrAccess && f.Live() {
		if a, err := c.fs.Getattr(&c.req, f); err != nil || a.UID == c.req.Cred().UID {
			st = status(err)
		}
	}
	return st
}

// denyStatus converts an error from FS.Denied. A conflict yields the status denied.
func denyStatus(err error, denied proto.Status) proto.Status {
	if errno(err) == cluster.ELOCKED {
		return denied
	}
	return status(err)
}

// permitted checks that the user has all the wanted rights on f.
func (c *compound) permitted(f vfs.File, want uint32) proto.Status {
	got, err := c.fs.Access(&c.req, f, want)
	switch {
	case err != nil:
		return status(err)
	case got&want != want:
		return proto.ErrAccess
	}
	return proto.OK
}

// copyBelow is the size in bytes below which data is copied into the reply instead of
// referenced.
const copyBelow = 1024

// read is READ (RFC 8881 §18.22).
func (c *compound) read() proto.Status {
	sid := c.stateid()
	off := c.d.Uint64()
	count := c.d.Uint32()
	if c.d.Err() != nil {
		return proto.ErrBadxdr
	}
	data, st := c.readData(sid, off, count, 8+3) // eof, length, padding
	if st != proto.OK {
		return st
	}
	c.e.Bool(data.EOF)
	c.e.Uint32(uint32(data.N))
	c.call.Place(c.e.Len(), data.N)
	release := data.Release
	if data.N < copyBelow {
		for _, b := range data.Bufs {
			c.e.Raw(b)
		}
	} else {
		for _, b := range data.Bufs {
			c.e.Ref(b, release) // one release covers all buffers, and runs after the whole reply is sent
			release = nil
		}
	}
	if release != nil {
		release()
	}
	c.e.Pad(data.N)
	return proto.OK
}

// readData reads from the current file. It reads at most count bytes, MaxIO, and what fits into
// the reply beside around bytes of overhead.
func (c *compound) readData(sid state.Stateid, off uint64, count uint32, around int) (vfs.Data, proto.Status) {
	if st := c.checkIO(sid, c.cur, proto.ShareAccessRead); st != proto.OK {
		return vfs.Data{}, st
	}
	c.noteBypass(off, proto.ShareAccessRead)
	n := min(int64(count), int64(c.p.cfg.MaxIO), int64(c.limit-c.e.Len()-around))
	if n < 0 {
		return vfs.Data{}, c.tooBig()
	}
	if err := c.call.ReserveReply(c.req.Cred().UID, int(n)); err != nil {
		return vfs.Data{}, status(err)
	}
	c.req.SetClient(c.sender())
	// No file extends beyond MaxFileSize, so a clamped offset still yields EOF.
	data, err := c.fs.Read(&c.req, c.cur, min(off, cluster.MaxFileSize), int(n))
	switch {
	case err == nil:
		if c.layout != nil {
			c.p.cfg.Meter.directRead.Add(uint64(data.N))
		}
		c.call.Trace.AddBytes(data.N, 0)
		return data, proto.OK
	case c.minor > 0 && errno(err) == cluster.EINVAL:
		return data, proto.ErrWrongType // neither file, directory nor symbolic link
	}
	return data, status(err)
}

// sender returns the id of the client that reads or writes, as its opens have it, or 0 if the request does not tell.
func (c *compound) sender() uint64 {
	switch {
	case c.layout != nil:
		return c.layout.Client
	case c.client != nil:
		return c.client.ID
	}
	return 0
}

// write is WRITE (RFC 8881 §18.32).
func (c *compound) write() proto.Status {
	sid := c.stateid()
	off := c.d.Uint64()
	how := c.d.Uint32()
	p := c.d.Opaque(c.d.Remaining())
	switch {
	case c.d.Err() != nil, how > proto.FileSync:
		return proto.ErrBadxdr
	case len(p) > c.p.cfg.MaxIO:
		return proto.ErrInval
	case off > cluster.MaxFileSize || uint64(len(p)) > cluster.MaxFileSize-off:
		return proto.ErrFbig
	}
	// The client has abandoned any earlier attempt, even if this one is refused.
	if c.layout == nil {
		if err := c.fenceLayouts(off, uint64(len(p))); err != nil {
			return status(err)
		}
	}
	if st := c.checkIO(sid, c.cur, proto.ShareAccessWrite); st != proto.OK {
		return st
	}
	verifier, err := c.writeData(off, p)
	if err != nil {
		return status(err)
	}
	c.call.Trace.AddBytes(0, len(p))
	c.e.Uint32(uint32(len(p)))
	// A pNFS data server answers FILE_SYNC too, although Linux then takes its own writes for another client's, and drops
	// its cache. After DATA_SYNC, Linux can put off its LAYOUTCOMMIT until the close, and takes the change attribute in
	// that reply for the result of its own writes. It would miss another client's update, and its next write would undo it.
	c.e.Uint32(proto.FileSync)
	c.e.Uint64(uint64(verifier))
	return proto.OK
}

func (c *compound) writeData(off uint64, p []byte) (vfs.Verifier, error) {
	if c.layout != nil {
		return c.writeDirect(off, p)
	}
	c.noteBypass(off, proto.ShareAccessWrite)
	c.req.SetClient(c.sender())
	return c.fs.Write(&c.req, c.cur, off, p)
}

// commit is COMMIT (RFC 8881 §18.3). It ignores the range and commits the whole file.
func (c *compound) commit() proto.Status {
	c.d.Uint64()
	c.d.Uint32()
	if c.d.Err() != nil {
		return proto.ErrBadxdr
	}
	verifier, err := c.fs.Commit(&c.req, c.cur)
	if err != nil {
		return status(err)
	}
	c.e.Uint64(uint64(verifier))
	return proto.OK
}

// applyAttrs sets what SETATTR asks for.
func (c *compound) applyAttrs(sid state.Stateid, a *change) (bitmap, proto.Status) {
	switch {
	case c.d.Err() != nil:
		return bitmap{}, proto.ErrBadxdr
	case a.status != proto.OK:
		return bitmap{}, a.status
	case a.set.Mask&cluster.SetDelegated != 0:
		return c.setDelegatedTimes(sid, a.set)
	}
	opened := false
	if a.set.Mask&cluster.SetSize != 0 {
		sid = c.resolve(sid)
		switch {
		case !sid.Special():
			other, st := c.opened(sid, c.cur, proto.ShareAccessWrite)
			if st != proto.OK {
				return bitmap{}, st
			}
			opened = !other || c.authorize(sid, c.cur, proto.ShareAccessWrite) == proto.OK
		default:
			if err := c.fs.Denied(&c.req, c.cur, vfs.StateID{}, vfs.AccessModify); err != nil {
				return bitmap{}, denyStatus(err, proto.ErrLocked)
			}
		}
	}
	conflict := recall.Modify
	if sid.Kind() != state.KindDelegation {
		conflict |= recall.OwnAttrs
	}
	if bypassesTimes(sid, a.set.Mask) {
		conflict |= recall.OwnTimes
	}
	if st := c.undelegate(c.cur, conflict); st != proto.OK {
		return bitmap{}, st
	}
	c.noteUnopened()
	now, err := c.fs.Setattr(&c.req, c.cur, a.set, opened)
	if err != nil {
		return bitmap{}, a.failure(err)
	}
	c.attr, c.attrOK = now, true
	return a.done(a.set.Mask), proto.OK
}
