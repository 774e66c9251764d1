package nlm

import (
	"context"
	"errors"
	"math"
	"net/netip"
	"slices"
	"time"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/nfsd/internal/portmap"
	"github.com/hawserfs/hawser/nfsd/xdr"
	"github.com/hawserfs/hawser/vfs"
)

// admitClaim returns EAGAIN for a new lock or share during a grace period. Otherwise it makes sure
// that the host is told of the next one. onlyHeld is set for a reclaim that must not be granted anything
// new, because there is no grace period, or because others may have had the lock since an earlier one.
func (r *request) admitClaim() (onlyHeld bool, err error) {
	grace := r.cfg.Grace()
	if grace && !r.reclaim {
		return false, cluster.EAGAIN
	}
	missed, err := r.cfg.Monitor(r.ctx, r.server, r.Addr)
	if err != nil {
		return false, cluster.EAGAIN
	}
	return r.reclaim && (!grace || missed), nil
}

// reclaimsOwnLock reports whether a reclaim may pass a refusal by the file's seal or permissions,
// because the volume shows that its owner has the lock, or had it until the recovery.
func (r *request) reclaimsOwnLock(refusal error) bool {
	byFile := errors.Is(refusal, cluster.EROFS) || errors.Is(refusal, cluster.EACCES)
	if !r.reclaim || !byFile {
		return false
	}
	if _, err := r.enter(); err != nil {
		return false // the exports refuse the host
	}
	held, _ := r.held()
	return held || r.hasNote()
}

// hasNote reports whether a recovery has dropped a lock of the owner that covers the request. It returns false after an error.
func (r *request) hasNote() bool {
	notes, _ := r.cfg.NotedLocks(r.ctx, r.file, r.want.Owner)
	return slices.ContainsFunc(notes, func(l vfs.Lock) bool {
		return l.Start <= r.want.Start && r.want.End <= l.End && (l.Exclusive || !r.want.Exclusive)
	})
}

// dialTimeout is short, because it is all that a host costs which no longer exists.
const dialTimeout = time.Second

// VanishedHostDelay is how long NotifyRestart waits for a host that answers nothing.
const VanishedHostDelay = 2 * dialTimeout

// NotifyRestart tells the status monitor of a client that the server at an address has lost its locks.
// The client reclaims them once for each value of recovery.
func NotifyRestart(ctx context.Context, server, client netip.Addr, recovery uint64) error {
	return notifyRestart(ctx, portmap.Dial, server, client, recovery)
}

// A programDialer is portmap.Dial.
type programDialer func(ctx context.Context, network string, local, host netip.Addr, prog, version uint32) (*portmap.Client, error)

func notifyRestart(ctx context.Context, dial programDialer, server, client netip.Addr, recovery uint64) (err error) {
	var e xdr.Encoder
	e.String(server.String())
	e.Uint32(uint32(recovery<<1|1) & math.MaxInt32) // an odd state means up
	for _, network := range []string{"udp", "tcp"} {
		if err = callMonitor(ctx, dial, Route{network, server, client}, e.Bytes()); err == nil {
			break
		}
	}
	return err
}

func callMonitor(ctx context.Context, dial programDialer, r Route, args []byte) error {
	dialing, cancelDial := context.WithTimeout(ctx, dialTimeout)
	defer cancelDial()
	conn, err := dial(dialing, r.Network, r.Local, r.Host, nsmProgram, nsmVersion)
	if err != nil {
		return err
	}
	defer conn.Close()
	ctx, cancel := context.WithTimeout(ctx, callbackTimeout)
	defer cancel()
	_, err = conn.Call(ctx, smNotify, args)
	return err
}
