package nfs4

import (
	"context"

	"github.com/hawserfs/hawser/nfsd/proto"
	"github.com/hawserfs/hawser/vfs"
)

// No state follows a volume to another pool. Before the volume leaves, its delegations are recalled, and its asynchronous
// copies end early with a short count. The move then waits for the clients' locks and mounts, unless it is forced.

// RecallVolume starts to recall the delegations in a volume for which Config.Moving is true, and
// returns how many are still in force.
func (p *Program) RecallVolume(id vfs.VolumeID) int {
	defer p.recalls.Wake()
	return p.state.RecallVolume(id, p.cfg.Now())
}

// Copies returns the number of asynchronous copies from or to a volume whose clients have yet to
// learn the result.
func (p *Program) Copies(id vfs.VolumeID) int { return p.copies.count(id) }

// SnapshotLocks returns the number of lock states that hold a range of a file in a volume's snapshots.
func (p *Program) SnapshotLocks(id vfs.VolumeID) int {
	return p.state.SnapshotLocks(id)
}

// AwaitRequests waits until the requests that are in progress in any protocol of the identity have ended.
func (p *Program) AwaitRequests(ctx context.Context) error { return p.gate.Settle(ctx) }

// absentStatus is the status of an operation whose current file handle is in an absent volume.
//
// A handle from PUTFH shows that the volume has moved since the client entered it. NFS4ERR_MOVED would make Linux
// migrate its mount, which can crash it: it frees the old session and its record of the server while requests still
// use them. So such a handle is stale, except for a client that is known to follow a volume and open its files again.
func (c *compound) absentStatus() proto.Status {
	switch {
	case !c.presented: // a referral
		return proto.ErrMoved
	case c.session != nil && c.returnsDelegation():
		return proto.ErrDelegRevoked
	case c.follows():
		return proto.ErrMoved
	}
	return proto.ErrStale
}

// follows reports whether the caller may be told where a volume has gone. An NFSv4.0 request does not name its client.
func (c *compound) follows() bool { return c.session != nil && c.client.Follows() }

// returnsDelegation reports whether the request has a DELEGRETURN, after no other operations than those that Linux sends
// with it. A client still has a delegation in an absent volume if it has missed its revocation. Only NFS4ERR_DELEG_REVOKED
// makes it free the stateid, and until then every SEQUENCE reports the revocation.
func (c *compound) returnsDelegation() bool {
	args := c.args
	for range c.ops {
		switch proto.Op(args.Uint32()) {
		case proto.OpSequence:
			args.Skip(16 + 4*4)
		case proto.OpPutfh:
			args.Opaque(proto.FHSize)
		case proto.OpLayoutreturn:
			args.Skip(4*4 + 2*8 + 16) // as for LAYOUTRETURN4_FILE
			args.Opaque(args.Remaining())
		case proto.OpSetattr:
			args.Skip(16)
			decodeBitmap(&args)
			args.Opaque(args.Remaining())
		case proto.OpGetattr:
			decodeBitmap(&args)
		case proto.OpDelegreturn:
			return true
		default:
			return false
		}
	}
	return false
}
