package nfs4

import (
	"context"

	"github.com/hawserfs/hawser/internal/wait"
	"github.com/hawserfs/hawser/nfsd/internal/fence"
	"github.com/hawserfs/hawser/nfsd/oncrpc"
	"github.com/hawserfs/hawser/nfsd/proto"
	"github.com/hawserfs/hawser/nfsd/xdr"
	"github.com/hawserfs/hawser/vfs"
)

// The opens and locks of NFSv4.1 and 4.2 clients follow a volume to another pool; see migrant.go.
// Other stateids get NFS4ERR_BAD_STATEID there, and clients then open their files again.
//
// Delegations are recalled before the volume leaves; see move_delegation.go. The new pool could not send
// CB_OFFLOAD to a client that has yet to connect, so asynchronous copies end early with a short count,
// and the client copies the rest synchronously.

// Copies returns the number of asynchronous copies from or to a volume whose clients have yet to
// learn the result.
func (p *Program) Copies(id vfs.VolumeID) int { return p.copies.count(id) }

// SnapshotLocks returns the number of lock states that hold a range of a file in a volume's snapshots,
// and that would not follow the volume.
func (p *Program) SnapshotLocks(id vfs.VolumeID) int {
	return p.state.SnapshotLocks(id)
}

// AwaitRequests waits until the requests that are in progress in any protocol of the identity have ended.
func (p *Program) AwaitRequests(ctx context.Context) error { return p.gate.Settle(ctx) }

// awaitSwitch holds a COMPOUND while its volume changes pools, so that it gets NFS4ERR_MOVED and not
// NFS4ERR_DELAY. Linux repeats a delayed READ or WRITE on the same connection. If another request has
// made it follow the volume meanwhile, it sends the new pool's session there, and never recovers.
//
// It must run outside the request gate, because the switch waits for the requests inside.
func (p *Program) awaitSwitch(call *oncrpc.Call) {
	for p.fs.Switching() && p.entersSuspended(*call.Args) {
		if !wait.Sleep(call.Context(), fence.PollInterval) {
			return
		}
	}
}

// entersSuspended reports whether a file handle that a COMPOUND sets before its first real
// operation is in a suspended volume.
func (p *Program) entersSuspended(args xdr.Decoder) bool {
	const leading = 4 // as in SEQUENCE, PUTFH, SAVEFH, PUTFH

	args.Opaque(maxTag)
	args.Uint32() // the minor version
	for range min(args.Uint32(), leading) {
		switch proto.Op(args.Uint32()) {
		case proto.OpSequence:
			args.Skip(16 + 4*4)
		case proto.OpSavefh:
		case proto.OpPutfh:
			if h, err := p.guard.ParseHandle(args.Opaque(proto.FHSize)); err == nil && p.fs.Suspended(h.File.Volume) {
				return true
			}
		default:
			return false
		}
	}
	return false
}
