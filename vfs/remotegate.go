package vfs

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sync/singleflight"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/vfs/blobcache"
)

// The limits of a front-end for each remote.
const (
	remoteLoads      = 256       // loads for readers, each of at most a frame
	remoteProbes     = 4         // the same while the remote is failing
	remoteAheadBytes = 128 << 20 // read-ahead in flight
	// remoteWaiters is how many reads wait for a congested remote. It leaves most of a
	// Linux client's 64 session slots to other requests.
	remoteWaiters = 16

	remoteOverdue = time.Second           // a load that takes longer makes the remote congested
	remoteWait    = 4 * time.Second       // the longest that a read waits for a congested remote
	remoteGrace   = 10 * time.Millisecond // every read waits this long, in case the disk cache has the data
	remoteSuspect = 10 * time.Second      // how long a failure counts
)

var errRemoteBusy = fmt.Errorf("vfs: the remote is slow or unavailable: %w", cluster.EAGAIN)

// A remoteGate bounds the memory and requests that one remote can tie up. A read that it
// turns away gets EAGAIN; the load goes on, and the client's retry finds it in the cache.
type remoteGate struct {
	loads, ahead, waiters budget
	overdue               atomic.Int32              // loads in flight for longer than remoteOverdue
	failedAt              atomic.Pointer[time.Time] // nil unless the last load found the remote unavailable

	whole singleflight.Group // see blobLoader.readObject
}

// A budget is a semaphore that never blocks, with a limit that can vary.
type budget struct{ used atomic.Int64 }

func (b *budget) take(n, limit int64) bool {
	for {
		used := b.used.Load()
		if used+n > limit {
			return false
		}
		if b.used.CompareAndSwap(used, used+n) {
			return true
		}
	}
}

func (b *budget) give(n int64) { b.used.Add(-n) }

func (g *remoteGate) failing() bool {
	at := g.failedAt.Load()
	return at != nil && time.Since(*at) < remoteSuspect
}

// limit makes a load fail at once if too many are in flight.
func (g *remoteGate) limit(load blobcache.Load) blobcache.Load {
	return func(ctx context.Context, dst []byte, off uint32) error {
		limit := int64(remoteLoads)
		if g.failing() {
			limit = remoteProbes
		}
		if !g.loads.take(1, limit) {
			return errRemoteBusy
		}
		defer g.loads.give(1)
		return load(ctx, dst, off)
	}
}

// observe runs a request and records how the remote responds.
func (g *remoteGate) observe(request func() error) error {
	timer := time.AfterFunc(remoteOverdue, func() { g.overdue.Add(1) })
	err := request()
	if errors.Is(err, cluster.EAGAIN) {
		g.failedAt.Store(new(time.Now()))
	} else {
		g.failedAt.Store(nil)
	}
	if !timer.Stop() {
		g.overdue.Add(-1)
	}
	return err
}

// wait is p.Wait for a limited time.
func (g *remoteGate) wait(ctx context.Context, p *blobcache.Part) ([]byte, error) {
	await := func(d time.Duration) {
		ctx, cancel := context.WithTimeout(ctx, d)
		defer cancel()
		_, _ = p.Wait(ctx) // the result is taken below
	}
	if g.overdue.Load() <= 0 && !g.failing() {
		await(remoteOverdue)
	} else {
		await(remoteGrace)
	}
	if !p.Ready() && g.waiters.take(1, remoteWaiters) {
		await(remoteWait)
		g.waiters.give(1)
	}
	if !p.Ready() {
		return nil, errRemoteBusy
	}
	return p.Wait(ctx)
}

// remoteGates holds the gate of each remote, for all volumes.
type remoteGates struct {
	gates sync.Map // cluster.RemoteID -> *remoteGate
}

func (t *remoteGates) of(id cluster.RemoteID) *remoteGate {
	g, _ := t.gates.LoadOrStore(id, new(remoteGate))
	return g.(*remoteGate)
}
