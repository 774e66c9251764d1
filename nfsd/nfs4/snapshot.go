package nfs4

import (
	"github.com/hawserfs/hawser/nfsd/proto"
	"github.com/hawserfs/hawser/nfsd/state"
)

// releasesSnapshotState reports whether the next operation releases state of a file in a
// snapshot. Linux puts a GETATTR before CLOSE and DELEGRETURN, and gives up if that is
// stale. So after a deletion it returns no attributes instead, or the state would leak.
func (c *compound) releasesSnapshotState() bool { return !c.cur.Live() && releases(c.following()) }

// inheritedLock is state.Manager.InheritedLock for the current file.
func (c *compound) inheritedLock(sid state.Stateid) bool {
	return c.p.state.InheritedLock(c.client, sid, c.cur)
}

// relockInherited answers a LOCK or LOCKU under an inheritedLock.
func (c *compound) relockInherited(sid state.Stateid, exclusive bool) proto.Status {
	if exclusive {
		return proto.ErrOpenmode
	}
	sid.Seq = max(sid.Seq+1, 1)
	return c.returnStateid(sid)
}
