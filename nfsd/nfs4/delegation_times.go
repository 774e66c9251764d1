package nfs4

import (
	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/nfsd/proto"
	"github.com/hawserfs/hawser/nfsd/state"
	"github.com/hawserfs/hawser/vfs"
)

// With Config.DelegateTimes, the delegation of a new file can include its access and modification
// times (RFC 9754 §5). The holder then sets them without a request, and reports them with a SETATTR
// just before it returns the delegation. Until then the stored times are those of its writes, and
// other clients are not shown them: GETATTR asks the holder or recalls the delegation (askHolder),
// and READDIR recalls it.
//
// The report overwrites the stored times. So whatever changes them without the holder's cache must
// wait for it, even if it comes from the same client (recall.OwnTimes). That includes COPY and CLONE.
//
// Other delegations never include the times. Storing them costs a commit at the return, which
// pays off only if it replaces a SETATTR, as when files are unpacked or copied.

// bypassesTimes reports whether an ordinary SETATTR changes times that a holder's report could
// overwrite. The holder accounts only for a change of size under the delegation's stateid.
func bypassesTimes(sid state.Stateid, mask vfs.SetMask) bool {
	const times = cluster.SetAtime | cluster.SetAtimeNow | cluster.SetMtime | cluster.SetMtimeNow
	return mask&times != 0 || mask&cluster.SetSize != 0 && sid.Kind() != state.KindDelegation
}

// setDelegatedTimes is SETATTR of time_deleg_access and time_deleg_modify.
func (c *compound) setDelegatedTimes(sid state.Stateid, set vfs.SetAttr) (done bitmap, st proto.Status) {
	// After any error of an operation, Linux repeats the DELEGRETURN without the SETATTR.
	defer func() { c.repeatWhole = st == proto.ErrDelay }()
	sid = c.resolve(sid)
	if sid.Kind() != state.KindDelegation {
		return done, proto.ErrBadStateid
	}
	if st := c.checkRight(sid, c.cur, proto.ShareAccessWrite); st != proto.OK {
		return done, st
	}
	if d := c.p.state.Returning(c.client, sid, c.cur); d == nil || !d.Times() {
		return done, proto.ErrBadStateid
	}
	now, err := c.fs.Setattr(&c.req, c.cur, set, true)
	if err != nil {
		return done, status(err)
	}
	c.attr, c.attrOK = now, true
	if set.Mask&cluster.SetAtime != 0 {
		done.set(proto.AttrTimeDelegAccess)
	}
	if set.Mask&cluster.SetMtime != 0 {
		done.set(proto.AttrTimeDelegModify)
	}
	return done, proto.OK
}
