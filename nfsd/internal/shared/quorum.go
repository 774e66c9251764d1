package shared

import (
	"context"
	"time"

	"github.com/hawserfs/hawser/internal/leaseclock"
	"github.com/hawserfs/hawser/internal/optrace"
	"github.com/hawserfs/hawser/nfsd/internal/places"
	"github.com/hawserfs/hawser/nfsd/oncrpc"
	"github.com/hawserfs/hawser/vfs"
)

// PlaceWait is how long a request waits for other requests before it asks whether a quorum is lost.
// It exceeds a read lease, which could hide the loss.
const PlaceWait = time.Second

// TakePlaces adds the places of a call to t and takes them, before the call begins in a volume. A call that gets none in time
// may begin without them once its volume has shown a quorum. So an election or a slow disk makes no call fail.
// If TakePlaces returns false, the volume has lost its quorum, and the call should be refused if that is safe.
// The caller releases t in either case.
func (id *Identity) TakePlaces(call *oncrpc.Call, t *places.Ticket, volume vfs.VolumeID) bool {
	fs := id.FS.Quorums
	if fs == nil {
		return true
	}
	call.NeedPlaces(t)
	if t.TryTake() {
		return true
	}
	defer call.Trace.Enter(call.Trace.Enter(optrace.Queue))
	if !fs.AnyQuorumLost() { // otherwise the places may not become free
		ctx, cancel := context.WithTimeout(call.Context(), PlaceWait)
		defer cancel()
		t.Take(ctx)
	}
	return t.Complete() || !fs.LostQuorum(call.Context(), volume)
}

// NoteStart records that no other front-end serves the identity from now on.
func (id *Identity) NoteStart() { id.started.Store(int64(leaseclock.Now())) }

// CaughtUp reports whether the local replica of a volume has all changes of the identity's earlier
// front-ends. It needs FS.Quorums.
func (id *Identity) CaughtUp(volume vfs.VolumeID) bool {
	since := time.Duration(id.started.Load())
	return since != 0 && id.FS.Quorums.SyncedAfter(volume, since)
}

// NeverExecuted reports whether it is certain, without a quorum, that no earlier transmission of a
// request has changed a volume. It needs FS.Quorums.
func (id *Identity) NeverExecuted(volume vfs.VolumeID, o vfs.Origin) bool {
	return id.CaughtUp(volume) && id.FS.Quorums.UnknownOrigin(volume, o)
}

// MayRepeatWrite reports whether a WRITE without a place may be refused although an earlier front-end may have
// executed it. Otherwise the stream of one writer would fill its session or connection after a failover, for as
// long as its volume has no quorum. It needs FS.Quorums.
//
// The client repeats the WRITE as a new request. That is allowed only for an unstable WRITE, which NFS lets a client
// repeat after any restart of its server, and only if the local replica has no result for it. The WRITE then takes
// effect twice if an earlier front-end has proposed it, which RFC 8881 §2.10.6 forbids.
//
// The harm that the RFC describes cannot follow: the original cannot overwrite what its client writes later. The earlier
// front-end is fenced before this one changes the volume (member.GatedGroup), so both effects precede the reply.
// A client unlocks only after that reply. The second effect therefore shows only if another client has changed the same
// bytes without a lock between the two effects.
func (id *Identity) MayRepeatWrite(how vfs.Stability, volume vfs.VolumeID, o vfs.Origin) bool {
	return how == vfs.Unstable && id.FS.Quorums.UnknownOrigin(volume, o)
}
