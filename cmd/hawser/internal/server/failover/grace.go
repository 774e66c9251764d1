package failover

import (
	"context"
	"math"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm/registry"
	"github.com/hawserfs/hawser/cluster/fsm/volume"
	"github.com/hawserfs/hawser/internal/event"
	"github.com/hawserfs/hawser/internal/wait"
	"github.com/hawserfs/hawser/nfsd/state"
	"github.com/hawserfs/hawser/vfs"
)

// A recovery drops the locks of its volume, and begins a registry.Grace in the pool. The pool's
// front-ends restart, and make their clients reclaim. Any of them ends the grace period once no client
// needs it, or once all volumes have been available for a lease, within which every client calls.
// NFSv3 clients must be called instead, which can add to that time; see lockhosts.go.

const (
	graceEvery   = 500 * time.Millisecond
	graceTimeout = 5 * time.Second // of a step
	// sweepAfter lets the other front-ends learn that the grace period has ended.
	sweepAfter = 5 * time.Second
)

// gracePeriod is the latest registry.Grace of a front-end's pool when it started.
type gracePeriod struct {
	pool  string
	index uint64
	ended uint64
	open  atomic.Bool

	returned     sync.Map // holds the registry.LockHosts that have missed a grace period, and have called since
	hostReturned wait.Signal
}

func (g *gracePeriod) load(r registry.View, pool string) {
	current := r.Grace(pool)
	g.pool, g.index, g.ended = pool, current.Index, current.Ended
	g.open.Store(current.Open())
	g.hostReturned = wait.NewSignal()
}

// lastEnded returns the index of the latest grace period that has ended.
func (g *gracePeriod) lastEnded() uint64 {
	if g.open.Load() {
		return g.ended
	}
	return g.index
}

// restartOnGrace replaces the front-end, and returns true, if its pool has begun another grace period.
func (f *FrontEnd) restartOnGrace(r registry.View, pool string) bool {
	if r.Grace(pool).Index == f.grace.index {
		return false
	}
	f.restart("the clients must reclaim their locks after a recovery")
	return true
}

// runGrace sees the grace period to its end, and then releases what no client has reclaimed. An earlier
// front-end may have ended before it did the latter.
func (f *FrontEnd) runGrace() {
	if f.grace.index == 0 {
		return
	}
	if f.grace.open.Load() {
		f.awaitReclaims()
	}
	f.wg.Go(f.notifyReturnedHosts)
	for wait.Sleep(f.ctx, sweepAfter) {
		err := f.releaseUnrecorded()
		if err == nil {
			return
		}
		f.cfg.Logger.Debug("failed to release the state that no client has reclaimed; will retry", "err", err)
	}
}

func (f *FrontEnd) awaitReclaims() {
	f.cfg.Logger.Info("new locks wait while the clients reclaim theirs after a recovery", event.Client.Attr())
	ctx, cancel := context.WithCancel(f.ctx)
	defer cancel()
	// Linux gives up a lock if its reclaim has to wait, so NFSv3 clients are told only when all volumes work.
	notify := sync.OnceFunc(func() { f.wg.Go(func() { f.notifyHosts(ctx) }) })
	reported := false
	for available := time.Now(); wait.Sleep(ctx, graceEvery); {
		r, err := f.cfg.Member.Registry()
		if err != nil || f.restartOnGrace(r, f.grace.pool) {
			return
		}
		if !r.Grace(f.grace.pool).Open() {
			f.grace.open.Store(false)
			f.cfg.Logger.Info("the grace period for reclaiming locks has ended", event.Client.Attr())
			return
		}
		if f.servesAllVolumes(r) {
			notify()
		} else {
			available = time.Now()
		}
		told, untold, missed := r.LockHosts(f.grace.pool)
		unneeded := len(told)+len(untold) == 0 && !f.hasReclaimingClients(r)
		if !unneeded && time.Since(available) <= f.nfs4.Lease+timeToNotify(len(untold)) {
			continue
		}
		if !reported {
			f.reportUntoldHosts(slices.Concat(missed, untold))
			reported = true
		}
		f.endGrace()
	}
}

func (f *FrontEnd) endGrace() {
	ctx, cancel := context.WithTimeout(f.ctx, graceTimeout)
	defer cancel()
	if err := f.cfg.Member.EndGrace(ctx, f.grace.pool, f.grace.index); err != nil {
		f.cfg.Logger.Debug("failed to end the grace period; will retry", "err", err)
	}
}

// servesAllVolumes reports whether a reclaim in any volume of the pool would be answered.
func (f *FrontEnd) servesAllVolumes(r registry.View) bool {
	for _, info := range r.Kept() {
		if info.Pool == f.grace.pool && info.State == registry.VolumeLive && !f.servesVolume(info.ID) {
			return false
		}
	}
	return f.cfg.Member.Valid()
}

// servesVolume has its own timeout, because a pool with many volumes would never meet a shared one.
func (f *FrontEnd) servesVolume(id cluster.VolumeID) bool {
	v, err := f.cfg.Member.Volume(id)
	if err != nil || f.fs.Suspended(id) {
		return false
	}
	ctx, cancel := context.WithTimeout(f.ctx, graceTimeout)
	defer cancel()
	_, err = v.Gated().ReadIndex(ctx)
	return err == nil
}

// hasReclaimingClients reports whether any NFSv4 client of the pool may have more to reclaim.
func (f *FrontEnd) hasReclaimingClients(r registry.View) bool {
	unfinished := func(record cluster.ClientRecord) bool { return state.MayNeedGrace(record, f.grace.index) }
	return slices.ContainsFunc(r.Identities(), func(i registry.Identity) bool {
		return r.IdentityPool(i) == f.grace.pool && slices.ContainsFunc(r.Clients(i.ID), unfinished)
	})
}

// releaseUnrecorded releases the NFSv4 clients that have state but no record. A client is recorded
// before it gets any state, so these have been replaced or have ended.
func (f *FrontEnd) releaseUnrecorded() error {
	holders, err := f.fs.Holders(vfs.NewRequest(f.ctx, vfs.Cred{}), cluster.MakeClientID(1, 0, 0), math.MaxUint64-1)
	if err != nil {
		return err
	}
	r, err := f.cfg.Member.RegistryAt(f.ctx)
	if err != nil || r.Grace(f.grace.pool).Open() {
		return err
	}
	reclaiming := map[uint64]bool{} // the former ids of clients that are in a roll call
	for _, i := range r.Identities() {
		for _, record := range r.Clients(i.ID) {
			reclaiming[state.PredecessorOf(record)] = true
		}
	}
	for client := range holders {
		if _, recorded := r.Client(client); recorded || reclaiming[client] || volume.IsMigrant(client) {
			continue
		}
		if err := f.fs.ReleaseClient(f.ctx, client); err != nil {
			return err
		}
	}
	return nil
}
