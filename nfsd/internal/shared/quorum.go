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
