// Package shared holds what all RPC programs of one identity (a virtual NFS server) have
// in common, so that they pause, fail over and enforce exports together.
package shared

import (
	"context"
	"log/slog"
	"net/netip"
	"slices"
	"sync/atomic"
	"time"

	"golang.org/x/time/rate"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/internal/exports"
	"github.com/hawserfs/hawser/internal/lockwait"
	"github.com/hawserfs/hawser/internal/optrace"
	"github.com/hawserfs/hawser/nfsd/internal/fence"
	"github.com/hawserfs/hawser/nfsd/internal/guard"
	"github.com/hawserfs/hawser/nfsd/internal/recall"
	"github.com/hawserfs/hawser/nfsd/internal/replay"
	"github.com/hawserfs/hawser/nfsd/oncrpc"
	"github.com/hawserfs/hawser/vfs"
)

// An Identity is one epoch of an identity on this node. Its exported fields never change.
type Identity struct {
	ID  cluster.IdentityID
	Key [32]byte // secret, permanent, and equal for all identities

	FS      vfs.FS
	Guard   *guard.Guard
	Exports *exports.Service
	Flavors []exports.Flavor // enabled, the preferred one first; Sys includes None
	MaxIO   int              // bytes in a READ or WRITE

	HideACLs bool // that of nfs4.Config

	Gate  *fence.Gate
	Valid func() bool // reports the serving lease
	Lose  func()      // closes the gate after EFENCED has shown a takeover

	Recalls *recall.Coordinator
	Waiters *lockwait.Table
	// Sessions names the stored results of NFSv3, NLM and NFSv4.0 calls. SweepResults deletes those of idle connections.
	Sessions *replay.Sessions
	// Expire releases the state of an NFSv4 client of any identity if its lease has
	// lapsed, and reports whether the client is gone.
	Expire func(ctx context.Context, client uint64) bool
	// Settle waits for the queued closes of those opens of f that conflict with a deny
	// mode.
	Settle func(ctx context.Context, f vfs.File, deny uint8)
	// Grace, Monitor and ReclaimLost are those of nfs4.Config.
	Grace       func() bool
	Monitor     func(ctx context.Context, server, client netip.Addr) (missed bool, err error)
	ReclaimLost func(vfs.File, vfs.Lock)

	Now    func() cluster.Time
	Logger *slog.Logger

	WarnAbsent rate.Sometimes // limits the log of RefuseAbsent

	started atomic.Int64 // see NoteStart
}

// Serve runs execute inside the request gate, and releases its reply only under the serving
// lease; otherwise it closes the connection. execute also returns how long the export's
// limits delay the reply.
func (id *Identity) Serve(call *oncrpc.Call, execute func() (oncrpc.AcceptStat, exports.Pause)) oncrpc.AcceptStat {
	call.Trace.SetUser(UID(call))
	call.WithContext(id.Gate.Waits.Bind(call.Context()))
	id.FS.Admit(call.Context(), UID(call)) // outside the gate, so that it does not delay a handoff
	panicked := true
	defer func() {
		// The RPC server answers a panic with an error, which needs the lease like any other reply.
		if panicked && !id.Valid() {
			Drop(call)
		}
	}()
	stat, pause, ok := id.admit(call.Context(), call.Trace, execute)
	panicked = false
	if ok && pause != (exports.Pause{}) { // outside the gate, so that it does not delay a handoff
		call.Trace.Enter(optrace.Queue)
		delayReply(call, pause)
		ok = id.Gate.AwaitLease(call.Context(), id.Valid)
	}
	if !ok {
		return Drop(call)
	}
	return stat
}

// delayReply waits for each kind of limit, and for at most oncrpc.MaxThrottle in all.
func delayReply(call *oncrpc.Call, pause exports.Pause) {
	began := time.Now()
	call.Throttle(pause.Client)
	call.Delay(min(pause.User, oncrpc.MaxThrottle) - pause.Client)
	if pause.NeedsTotals() {
		call.Hold(oncrpc.MaxThrottle-time.Since(began), pause.AwaitTotals)
	}
	pause.Record(time.Since(began))
}

func (id *Identity) admit(ctx context.Context, t *optrace.Trace, execute func() (oncrpc.AcceptStat, exports.Pause)) (oncrpc.AcceptStat, exports.Pause, bool) {
	if !id.Gate.Enter(ctx) {
		return 0, exports.Pause{}, false
	}
	defer id.Gate.Leave()
	defer id.Gate.Track().Done()
	// Without the lease, this node may have missed a change of the exports.
	if !id.Gate.AwaitLease(ctx, id.Valid) {
		return 0, exports.Pause{}, false
	}
	t.Enter(optrace.Other)
	stat, pause := execute()
	valid := func() bool { // reads the clock for the trace only if the reply has to wait
		if id.Valid() {
			return true
		}
		t.Enter(optrace.Queue)
		return false
	}
	// A request that a shutdown interrupted may still take effect, so the client must
	// retransmit it to the next front-end.
	return stat, pause, ctx.Err() == nil && id.Gate.AwaitLease(ctx, valid)
}

// Drop leaves a call unanswered, so that the client retransmits it on a new connection.
func Drop(call *oncrpc.Call) oncrpc.AcceptStat {
	if call.Conn != nil {
		call.Conn.Close()
	}
	return oncrpc.SystemErr
}

// nobody is the user and group of AUTH_NONE.
const nobody = 65534

// UID returns the caller's user id before squashing, by which activity and limits are counted.
func UID(call *oncrpc.Call) uint32 {
	if a := call.Cred.Sys; a != nil {
		return a.UID
	}
	if g := call.Cred.GSS; g != nil && !g.Unresolved {
		return g.UID
	}
	return nobody
}

// User returns the caller's credential before squashing. The error is guard.ErrFlavor if
// its flavor is disabled, and EAGAIN while its Kerberos principal is being looked up.
func (id *Identity) User(call *oncrpc.Call) (vfs.Cred, error) {
	user, flavor := vfs.Cred{UID: nobody, GID: nobody}, exports.Sys
	if call.Cred.Unresolved() {
		return user, cluster.EAGAIN
	}
	if a := call.Cred.Sys; a != nil {
		user = vfs.Cred{UID: a.UID, GID: a.GID, GIDs: a.GIDs}
	} else if g := call.Cred.GSS; g != nil {
		user, flavor = vfs.Cred{UID: g.UID, GID: g.GID, GIDs: g.GIDs}, exports.Krb5
		switch g.Service {
		case oncrpc.GSSIntegrity:
			flavor = exports.Krb5i
		case oncrpc.GSSPrivacy:
			flavor = exports.Krb5p
		}
	}
	if !slices.Contains(id.Flavors, flavor) {
		return vfs.Cred{UID: nobody, GID: nobody}, guard.ErrFlavor
	}
	return user, nil
}
