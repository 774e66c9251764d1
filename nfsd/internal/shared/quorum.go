package shared

import (
	"context"
	"time"

	"github.com/hawserfs/hawser/internal/leaseclock"
	"github.com/hawserfs/hawser/internal/mutation"
	"github.com/hawserfs/hawser/internal/optrace"
	"github.com/hawserfs/hawser/internal/wait"
	"github.com/hawserfs/hawser/nfsd/internal/places"
	"github.com/hawserfs/hawser/nfsd/oncrpc"
	"github.com/hawserfs/hawser/vfs"
)

// PlaceWait is how long a request waits for other requests before it asks whether a quorum is lost.
// It exceeds a read lease, which could hide the loss.
const PlaceWait = time.Second

// TakePlaces adds the places of a call to t and takes them, before the call begins in a volume. A call that gets none in time
// may begin without them once its volume has shown a quorum. So an election or a slow disk makes no call fail.
// If TakePlaces returns false, the volume has lost its quorum, and Refuses decides about the call.
// The caller releases t in either case.
func (id *Identity) TakePlaces(call *oncrpc.Call, t *places.Ticket, volume vfs.VolumeID) bool {
	call.NeedPlaces(t)
	if t.TryTake() {
		return true
	}
	defer call.Trace.Enter(call.Trace.Enter(optrace.Queue))
	if !id.FS.AnyQuorumLost() { // otherwise the places may not become free
		ctx, cancel := context.WithTimeout(call.Context(), PlaceWait)
		defer cancel()
		t.Take(ctx)
	}
	return t.Complete() || !id.FS.LostQuorum(call.Context(), volume)
}

// maxPostponement is how long Postpone waits before it lets the client send the call again.
const maxPostponement = time.Hour

// Postpone ends a WRITE without a session that has no places, and that Refuses does not refuse. Its data then waits in the client,
// and not in the request memory that all clients share. The client sends it again with the same XID once its connection is
// closed, which Postpone does as soon as the volume has a quorum: from then on, new changes can replace the WRITE's stored result.
// The call's arguments become invalid.
func (id *Identity) Postpone(call *oncrpc.Call, volume vfs.VolumeID) oncrpc.AcceptStat {
	call.Hold(maxPostponement, func(ctx context.Context) {
		for id.FS.LostQuorum(ctx, volume) && id.FS.AwaitQuorum(ctx, volume) != nil && wait.Sleep(ctx, PlaceWait) {
		}
	})
	id.Sessions.ExpectReplays(id.Now())
	return Drop(call)
}

// NoteStart records that no other front-end serves the identity from now on.
func (id *Identity) NoteStart() { id.started.Store(int64(leaseclock.Now())) }

// CaughtUp reports whether the local replica of a volume has all changes of the identity's earlier
// front-ends.
func (id *Identity) CaughtUp(volume vfs.VolumeID) bool {
	since := time.Duration(id.started.Load())
	return since != 0 && id.FS.SyncedAfter(volume, since)
}

// MayLackResults reports whether the identity has had an earlier front-end, and the local replica has not caught up
// with it. A WRITE without a session then remains a possible replay, however long the volume has had no quorum.
func (id *Identity) MayLackResults(volume vfs.VolumeID) bool {
	return id.Sessions.TookOver() && !id.CaughtUp(volume)
}

// A RequestKind says what can go wrong if a request is refused, and its client repeats it as a new one.
type RequestKind int

// The kinds of requests.
const (
	Read      RequestKind = iota // it changes nothing
	NewChange                    // no earlier transmission can have been executed
	// PossibleReplay is a change that an earlier front-end may have executed. The new request would not find the stored result.
	PossibleReplay
	// ReplayElsewhere is a PossibleReplay that may change another volume than the one that lacks its quorum.
	ReplayElsewhere
)

// refusals says when a request of each kind is refused, once its volume has lost its quorum. Otherwise it begins, and waits.
var refusals = [...]struct {
	refused    bool
	ifNoResult bool // only if the local replica has no result of the request
	ifCaughtUp bool // only if that replica has all changes of the earlier front-ends
}{
	Read:            {refused: true},
	NewChange:       {refused: true},
	PossibleReplay:  {refused: true, ifNoResult: true, ifCaughtUp: true},
	ReplayElsewhere: {refused: false},
}

// Refuses reports whether a request for which TakePlaces has returned false is to be refused.
func (id *Identity) Refuses(kind RequestKind, volume vfs.VolumeID, o vfs.Origin) bool {
	rule := refusals[kind]
	if rule.ifCaughtUp && !id.CaughtUp(volume) && mutation.RefusalCaughtUp.Holds() {
		return false
	}
	if rule.ifNoResult && !id.FS.UnknownOrigin(volume, o) {
		return false
	}
	return rule.refused
}
