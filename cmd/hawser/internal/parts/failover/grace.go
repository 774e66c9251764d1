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
	"github.com/hawserfs/hawser/cluster/member"
	"github.com/hawserfs/hawser/cmd/hawser/internal/parts/lostlocks"
	"github.com/hawserfs/hawser/internal/event"
	"github.com/hawserfs/hawser/internal/wait"
	"github.com/hawserfs/hawser/nfsd/state"
	"github.com/hawserfs/hawser/vfs"
)

// A recovery drops the locks of its volume, and begins a registry.Grace in the pool. The pool's
// front-ends restart, and make their clients reclaim. Any of them ends the grace period once no client
// needs it, or once all volumes have been available for as long as an NFSv4 client can take to call; see reconnect.go.
// NFSv3 clients must be called instead, and then get a lease; see lockhosts.go and holders.go.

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

	holders    sync.Map // holds the registry.LockHosts with dropped locks; one with only a Client stands for all its servers
	reclaiming sync.Map // holds the registry.LockHosts that have sent a reclaim before their notice was recorded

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

// missedBy reports whether a host has missed a grace period. knows is the latest one that the host was told of.
func (g *gracePeriod) missedBy(knows uint64) bool { return knows < g.lastEnded() }

// restartOnGrace replaces the front-end, and returns true, if its pool has begun another grace period.
func (f *FrontEnd) restartOnGrace(r registry.View, pool string) bool {
	if r.Grace(pool).Index == f.grace.index {
		return false
	}
	f.restart("the clients must reclaim their locks after a recovery")
	return true
}

// A graceKeeper ends the grace period of a front-end. It reaches the rest of the node only through these fields.
type graceKeeper struct {
	*FrontEnd
	member         graceMember
	files          graceFiles
	readIndex      func(context.Context, *member.Volume) (uint64, error)
	unreachable    func() bool           // FrontEnd.allCutOff
	notify         func(context.Context) // hostMonitor.notifyHosts
	notifyReturned func()                // hostMonitor.notifyReturnedHosts

	listHolders       func(context.Context, registry.View, *member.Volume) error // hostMonitor.listHolders
	reportUnreclaimed func(registry.View, lostlocks.Volume)                      // lostlocks.Reporter.Unreclaimed

	listed map[cluster.VolumeID]bool // the volumes for which listHolders has succeeded
}

// graceMember is what a graceKeeper uses of a member.Node.
type graceMember interface {
	Registry() (registry.View, error)
	RegistryAt(context.Context) (registry.View, error)
	EndGrace(ctx context.Context, pool string, index uint64) error
	Volume(cluster.VolumeID) (*member.Volume, error)
	Valid() bool
}

// graceFiles is what a graceKeeper uses of a vfs.System.
type graceFiles interface {
	Suspended(cluster.VolumeID) bool
	Holders(r *vfs.Request, first, last uint64) (map[uint64][]byte, error)
	ReleaseClient(ctx context.Context, client uint64) error
}

// runGrace runs a graceKeeper, unless the pool has never had a grace period.
func (f *FrontEnd) runGrace() {
	if f.grace.index == 0 {
		return
	}
	hosts := f.hosts()
	k := &graceKeeper{
		FrontEnd: f, member: f.cfg.Member, files: f.fs, notify: hosts.notifyHosts, notifyReturned: hosts.notifyReturnedHosts,
		readIndex: func(ctx context.Context, v *member.Volume) (uint64, error) { return v.Gated().ReadIndex(ctx) },
		listHolders: func(ctx context.Context, r registry.View, v *member.Volume) error {
			if err := v.Sync(ctx); err != nil {
				return err
			}
			return hosts.listHolders(ctx, r, v.View().DroppedLocks)
		},
		reportUnreclaimed: f.cfg.LostLocks.Unreclaimed, unreachable: f.allCutOff,
	}
	k.run()
}

// run sees the grace period to its end, and then releases what no client has reclaimed. An earlier
// front-end may have ended before it did the latter.
func (k *graceKeeper) run() {
	if k.grace.open.Load() {
		k.awaitReclaims()
	}
	k.wg.Go(k.notifyReturned)
	for wait.Sleep(k.ctx, sweepAfter) {
		err := k.releaseUnrecorded()
		if err == nil {
			return
		}
		k.cfg.Logger.Debug("failed to release the state that no client has reclaimed; will retry", "err", err)
	}
}

func (k *graceKeeper) awaitReclaims() {
	k.cfg.Logger.Info("new locks wait while the clients reclaim theirs after a recovery", event.Client.Attr())
	ctx, cancel := context.WithCancel(k.ctx)
	defer cancel()
	// Linux gives up a lock if its reclaim has to wait, so NFSv3 clients are told only when all volumes work.
	notify := sync.OnceFunc(func() { k.wg.Go(func() { k.notify(ctx) }) })
	k.listed = map[cluster.VolumeID]bool{}
	reported, began := false, time.Now()
	for available := began; wait.Sleep(ctx, graceEvery); {
		r, err := k.member.Registry()
		if err != nil || k.restartOnGrace(r, k.grace.pool) {
			return
		}
		if !r.Grace(k.grace.pool).Open() {
			k.grace.open.Store(false)
			k.cfg.Logger.Info("the grace period for reclaiming locks has ended", event.Client.Attr())
			return
		}
		all, allButOrphans := k.servesVolumes(r)
		if all {
			notify()
		}
		if !all || k.unreachable() {
			available = time.Now()
		}
		told, untold, missed := r.LockHosts(k.grace.pool)
		// Only a volume knows all holders of its locks. An orphan may never return, and begins another grace period if it does.
		holdersKnown := all || allButOrphans && time.Since(began) > k.nfs4.Lease
		hosts := len(told) + len(untold) + len(k.grace.holdersAmong(missed))
		waited := time.Since(available)
		awaitsHosts := (!holdersKnown || hosts > 0) && waited <= k.nfs4.Lease+timeToNotify(len(untold))
		if awaitsHosts || waited <= timeToReconnect(k.nfs4.Lease) && k.hasReclaimingClients(r) {
			continue
		}
		if !reported {
			k.reportUntoldHosts(slices.Concat(missed, untold))
			k.reportLostLocks(r)
			reported = true
		}
		k.endGrace()
	}
}

func (k *graceKeeper) endGrace() {
	err := k.dropNotes()
	if err == nil {
		ctx, cancel := context.WithTimeout(k.ctx, graceTimeout)
		defer cancel()
		err = k.member.EndGrace(ctx, k.grace.pool, k.grace.index)
	}
	if err != nil {
		k.cfg.Logger.Debug("failed to end the grace period; will retry", "err", err)
	}
}

// dropNotes deletes the notes of the locks that no client has reclaimed. That must precede the first new lock,
// or the next recovery would take the note's owner for the rightful holder.
func (k *graceKeeper) dropNotes() error {
	ctx, cancel := context.WithTimeout(k.ctx, k.nfs4.Lease) // for all volumes
	defer cancel()
	r, err := k.member.RegistryAt(ctx)
	if err != nil || r.Grace(k.grace.pool).Index != k.grace.index {
		return err // the notes of a later recovery must stay
	}
	return k.files.ReleaseClient(ctx, volume.NoteClient)
}

// liveVolumes returns the volumes that the pool serves to clients.
func (k *graceKeeper) liveVolumes(r registry.View) []registry.Volume {
	return slices.DeleteFunc(r.Kept(), func(info registry.Volume) bool {
		return info.Pool != k.grace.pool || info.State != registry.VolumeLive
	})
}

// servesVolumes reports whether a reclaim in any volume of the pool would be answered, and whether that
// holds at least for the volumes that have a replica.
func (k *graceKeeper) servesVolumes(r registry.View) (all, allButOrphans bool) {
	all = true
	for _, info := range k.liveVolumes(r) {
		if k.servesVolume(r, info.ID) {
			continue
		}
		if !info.Orphaned() {
			return false, false
		}
		all = false
	}
	valid := k.member.Valid()
	return all && valid, valid
}

// servesVolume also lists the holders of the volume's dropped locks. It has its own timeout, because a pool
// with many volumes would never meet a shared one.
func (k *graceKeeper) servesVolume(r registry.View, id cluster.VolumeID) bool {
	v, err := k.member.Volume(id)
	if err != nil || k.files.Suspended(id) {
		return false
	}
	ctx, cancel := context.WithTimeout(k.ctx, graceTimeout)
	defer cancel()
	if _, err := k.readIndex(ctx, v); err != nil {
		return false
	}
	if !k.listed[id] {
		k.listed[id] = k.listHolders(ctx, r, v) == nil
	}
	return k.listed[id]
}

// reportLostLocks must precede the end of the grace period, which deletes the records that name the clients.
func (k *graceKeeper) reportLostLocks(r registry.View) {
	for _, info := range k.liveVolumes(r) {
		if v, err := k.member.Volume(info.ID); err == nil {
			k.reportUnreclaimed(r, v)
		}
	}
}

// reportLostReclaim implements nfs4.Config.ReclaimLost.
func (f *FrontEnd) reportLostReclaim(file vfs.File, l vfs.Lock) {
	r, err := f.cfg.Member.Registry()
	if err != nil {
		return // the node is stopping
	}
	if v, err := f.cfg.Member.Volume(file.Volume); err == nil {
		f.cfg.LostLocks.ReclaimLost(r, v, &volume.LockInfo{Ino: file.Ino, Client: l.Client, Wire: l.Wire})
	}
}

// hasReclaimingClients reports whether any NFSv4 client of the pool may have more to reclaim.
func (k *graceKeeper) hasReclaimingClients(r registry.View) bool {
	unfinished := func(record cluster.ClientRecord) bool { return state.MayNeedGrace(record, k.grace.index) }
	return slices.ContainsFunc(r.Identities(), func(i registry.Identity) bool {
		return r.IdentityPool(i) == k.grace.pool && slices.ContainsFunc(r.Clients(i.ID), unfinished)
	})
}

// releaseUnrecorded releases the NFSv4 clients that have state but no record, and any notes that
// remain. A client is recorded before it gets any state, so these have been replaced or have ended.
func (k *graceKeeper) releaseUnrecorded() error {
	holders, err := k.files.Holders(vfs.NewRequest(k.ctx, vfs.Cred{}), cluster.MakeClientID(1, 0, 0), math.MaxUint64-1)
	if err != nil {
		return err
	}
	r, err := k.member.RegistryAt(k.ctx)
	if err != nil || r.Grace(k.grace.pool).Open() {
		return err
	}
	for client := range holders {
		if _, recorded := r.Client(client); recorded {
			continue
		}
		if err := k.files.ReleaseClient(k.ctx, client); err != nil {
			return err
		}
	}
	return k.files.ReleaseClient(k.ctx, volume.NoteClient)
}
