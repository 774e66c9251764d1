package nfs4

import (
	"time"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/nfsd/proto"
	"github.com/hawserfs/hawser/vfs"
)

// Linux migrates a mount once for each NFS4ERR_MOVED that it gets around to, even if the mount has reached the new
// pool by then. Such a needless migration always fails, and the mount then answers EIO whenever it has waited for a
// recovery. No list of locations helps: nfs4_try_migration refuses an empty one, and nfs4_set_client the same server.
// A LOOKUP is the usual cause. Linux first takes its error for a referral, and that question waits for the migration.
//
// SEQ4_STATUS_LEASE_MOVED has no such danger. Linux reacts with a probe of each mount that is still at this server,
// and migrates only one whose probe gets NFS4ERR_MOVED. A needless notice therefore does nothing. So only the probe gets
// NFS4ERR_MOVED. Any other request in the moved volume gets the flag with NFS4ERR_DELAY, and is repeated in the new pool.
//
// Linux ignores the flag in the replies to its own state recovery, which would then never end. So a reclaim still
// gets NFS4ERR_MOVED, and so does a client that has ignored the flag for noticePatience. No recovery sends a LOOKUP.
const (
	noticePatience = 20 * time.Second
	// maxRetryPause exceeds the 15 s for which Linux waits at most after NFS4ERR_DELAY.
	maxRetryPause = 20 * time.Second
)

// movedStatus is the status of an operation in the current, absent volume.
func (c *compound) movedStatus() proto.Status {
	switch {
	case c.session == nil:
		return proto.ErrMoved
	case c.returnsDelegation():
		return proto.ErrDelegRevoked
	case !c.presented: // a referral
		return proto.ErrMoved
	}
	op, now := c.operationOnHandle(), c.p.cfg.Now()
	if op == proto.OpGetfh && c.ops == 3 { // the probe
		c.noteFollower()
		return proto.ErrMoved
	}
	if c.p.followers.noteStray(c.session, c.slot, c.cur.Volume, now) {
		return proto.ErrDelay
	}
	if op == proto.OpOpen && c.client.IsLinux() && c.p.state.Reclaims(c.client) {
		c.reportMisdirected()
		return proto.ErrMoved
	}
	// Linux repeats a delayed READ or WRITE on the old connection, from which it must be relayed.
	if !c.client.IsLinux() || !mayRelay(c.call) || c.reclaimsLost() {
		return proto.ErrMoved
	}
	if c.p.followers.tell(c.client.ID, c.cur.Volume, now) > noticePatience && op != proto.OpLookup {
		return proto.ErrMoved
	}
	c.addStatusFlag(proto.Seq4StatusLeaseMoved)
	return proto.ErrDelay
}

// reportMisdirected reports the reclaim of the current, absent file. No answer could save the file: Linux marks all its
// state for reclaim when it loses its client id, and from then on heeds only NFS4ERR_DELAY, by repeating the request here.
func (c *compound) reportMisdirected() {
	if c.client.Migrant() != 0 {
		c.p.cfg.ReclaimMisdirected(c.call.Context(), c.cur, c.client.Migrant())
	}
}

// addStatusFlag adds a flag to the result of SEQUENCE.
func (c *compound) addStatusFlag(flag uint32) {
	c.statusFlags |= flag
	c.e.PutUint32At(c.statusFlagsAt, c.statusFlags)
}

// tell notes a notice to a client, and returns for how long the client has been repeating its requests without a probe.
func (f *followers) tell(client uint64, volume vfs.VolumeID, now cluster.Time) time.Duration {
	f.mu.Lock()
	defer f.mu.Unlock()
	volumes := f.volumesOf(client)
	v := volumes[volume]
	if now >= v.toldTill {
		v.firstToldAt = now
	}
	v.toldTill = now + cluster.Time(maxRetryPause)
	volumes[volume] = v
	return time.Duration(now - v.firstToldAt)
}
