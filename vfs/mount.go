package vfs

import (
	"context"
	"time"

	"golang.org/x/time/rate"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm"
	"github.com/hawserfs/hawser/cluster/fsm/volume"
	"github.com/hawserfs/hawser/internal/runner"
	"github.com/hawserfs/hawser/internal/wait"
	"github.com/hawserfs/hawser/vfs/writer"
)

// A mount is a volume as a System serves it. It builds the parts that do the work, starts them,
// and passes events to them. Each part refers only to parts that are listed before it.
type mount struct {
	*env
	end    context.CancelFunc // ends env.base
	cancel func()             // stops the events

	// Access to the volume's Raft group.
	mirror   *mirrorGate
	replica  *replica
	quotaLog *quotaLog
	proposer *proposer

	// Writing.
	committer    *committer
	joiner       *joiner
	recentWrites *recentWrites
	space        *spaceLedger
	admission    *admission

	// Open files and the state of clients.
	opens    *openTable
	unlinks  *unlinkReporter
	drops    *dropQueue
	closes   *closeQueue
	notifier *notifier

	// Seals.
	sealed    *sealLease
	steps     *stepTable
	sealer    *sealer
	snapshots *snapshotSeals

	// Maintenance.
	touches  *touchSet
	reaper   *reaper
	quotas   *quotaWorker
	homeDirs homeDirIndex

	// Reading.
	inodes     *inodeReader
	names      *namespace
	loader     *blobLoader
	prefetcher *prefetcher
	reader     *fileReader
}

func newMount(s *System, v Mount) *mount {
	base, end := context.WithCancel(s.base)
	e := &env{Mount: v, cfg: &s.cfg, base: base, tasks: &s.tasks}
	m := &mount{env: e, end: end, space: &s.space}

	m.mirror = &mirrorGate{env: e}
	m.replica = &replica{env: e, mirror: m.mirror, countLoss: s.countLoss}
	m.quotaLog = &quotaLog{env: e, refusals: rate.Sometimes{Interval: time.Minute}}
	m.proposer = &proposer{env: e, replica: m.replica, quotaLog: m.quotaLog, writer: writer.New(writer.Config{
		Group: v.Group, Node: s.cfg.Node, Nonce: s.cfg.Nonce, Now: s.cfg.Now, Logger: s.cfg.Logger, Base: base,
	})}

	m.committer = &committer{env: e, replica: m.replica, proposer: m.proposer, cache: s.cache}
	m.joiner = &joiner{env: e, committer: m.committer}
	m.recentWrites = &recentWrites{env: e}
	m.admission = &admission{env: e, replica: m.replica, quotaLog: m.quotaLog, space: m.space, gaps: &gapWaiter{env: e}}

	m.opens = newOpenTable()
	m.unlinks = &unlinkReporter{env: e, replica: m.replica, proposer: m.proposer, opens: m.opens, watchers: &s.watchers}
	m.closes = &closeQueue{
		env: e, replica: m.replica, proposer: m.proposer, opens: m.opens,
		wake: wait.NewSignal(), closes: map[StateID]*queuedClose{},
	}
	m.drops = &dropQueue{
		env: e, replica: m.replica, proposer: m.proposer, opens: m.opens, closes: m.closes,
		wake: wait.NewSignal(), refs: map[volume.StateRef]struct{}{},
	}
	m.notifier = newNotifier(e, m.opens, &s.watchers)

	m.sealed = &sealLease{env: e, replica: m.replica, proposer: m.proposer, wake: wait.NewSignal()}
	m.steps = &stepTable{env: e, replica: m.replica, proposer: m.proposer}
	m.sealer = &sealer{
		env: e, proposer: m.proposer, steps: m.steps, sealed: m.sealed, notifier: m.notifier,
		watchers: &s.watchers, wake: wait.NewSignal(),
	}
	m.snapshots = &snapshotSeals{env: e, watchers: &s.watchers, wake: wait.NewSignal(), used: map[SnapshotID]SealID{}, recalls: map[SnapshotID]uint64{}}

	m.touches = &touchSet{env: e, proposer: m.proposer, sealed: m.sealed}
	m.reaper = &reaper{env: e, proposer: m.proposer}
	m.quotas = &quotaWorker{
		env: e, proposer: m.proposer, quotaLog: m.quotaLog,
		wake: wait.NewSignal(), warned: wait.NewSignal(), overSoft: make(chan Quota, softLimitBurst), logRate: rate.NewLimiter(1, softLimitBurst),
	}

	m.inodes = &inodeReader{env: e, replica: m.replica, mirror: m.mirror, sealed: m.sealed, opens: m.opens, drops: m.drops}
	m.names = &namespace{env: e, replica: m.replica, inodes: m.inodes, queues: s.queues, parents: s.siblings.parents}
	m.loader = &blobLoader{env: e, cache: s.cache, gates: &s.gates, queues: s.queues}
	m.prefetcher = &prefetcher{env: e, replica: m.replica, loader: m.loader, cache: s.cache, siblings: &s.siblings}
	m.reader = &fileReader{
		env: e, replica: m.replica, mirror: m.mirror, inodes: m.inodes, recentWrites: m.recentWrites,
		loader: m.loader, prefetcher: m.prefetcher, touches: m.touches, gaps: &gapWaiter{env: e},
	}
	return m
}

// start begins the background work.
func (m *mount) start() {
	// Listen first, because a writer that missed an unlink would keep the file alive forever.
	m.cancel = m.Machine.Listen(m.event)
	m.mirror.refresh()
	cfg, n := m.cfg, m.notifier
	m.every(cfg.TouchEvery, nil, m.touches.commit)
	m.every(cfg.ReleaseEvery, m.opens.wake, m.unlinks.run)
	m.startJob(m.reaper.job())
	m.startJob(runner.Job{Name: "hidden names", Every: 30 * cfg.ReleaseEvery, Leads: m.Group.IsLeader, Quiet: true, Step: m.reaper.endAsides})
	m.startJob(runner.Job{Name: "blob release", Every: 5 * cfg.ReleaseEvery, Quiet: true, Step: m.proposer.publishLowWater})
	m.tasks.Go(m.drops.run)
	m.tasks.Go(m.closes.run)
	m.every(time.Minute, n.woken.wake, n.notifyUnlocked)
	m.every(time.Minute, n.changes.wake, n.notifyChanged)
	m.every(time.Minute, n.recalls.wake, n.notifyDelegations)
	m.startJob(m.sealer.job())
	m.everyWhile(m.sealed.needed, cfg.SealLease/3+1, m.sealed.wake, m.sealed.renew)
	m.startJob(m.quotas.job())
	m.every(time.Minute, m.quotas.warned, m.quotas.logWarnings)
	m.every(time.Minute, m.snapshots.wake, m.snapshots.recallOutdated)
}

// finish shuts down a mount that is no longer published.
func (m *mount) finish() {
	m.end()
	m.cancel()
	if s := m.proposer.writer.Current(); s != nil {
		s.Fence()
	}
	m.notifier.notifyUnmounted()
}

// event handles the events of an applied batch. It runs in the apply goroutine.
func (m *mount) event(_ uint64, events []fsm.Event) {
	for _, e := range events {
		switch e := e.(type) {
		case volume.EventReapable:
			m.reaper.wake()
		case volume.EventUnlinked:
			m.opens.unlinked(e.Ino)
		case volume.EventUnlocked:
			m.notifier.woken.add(e.Ino)
		case volume.EventChanged:
			m.notifier.changed(e.Ino)
			m.snapshots.changed(e.Ino)
		case volume.EventGrown:
			m.recentWrites.noteGrowth(e.Ino)
		case volume.EventFreed:
			m.loader.cache.Drop(m.cacheKey(e.Blob), e.Len)
		case volume.EventDelegated:
			m.notifier.delegation(m.notifier.grants, e.Ino)
		case volume.EventRecall:
			m.notifier.delegation(m.notifier.recalls, e.Ino)
		case volume.EventSeal:
			m.sealsChanged()
		case volume.EventSnapshots:
			m.snapshots.wake.Notify()
		case volume.EventPermissions:
			m.snapshots.permissionsChanged(e.Ino)
		case volume.EventUncounted:
			m.quotas.wake.Notify()
		case volume.EventSoftLimit:
			m.quotas.warn(e.Quota)
		case volume.EventReserved:
			m.space.version.Add(1)
		case fsm.WriterFenced:
			m.reaper.wakeAll() // it may have had unlinked files open
			if s := m.proposer.writer.Current(); s != nil && s.ID() == e.Writer.ID {
				m.proposer.fenced(s)
			}
		case volume.EventMirror:
			m.mirror.refresh()
		case fsm.Restored:
			m.mirror.refresh()
			m.space.version.Add(1)
			m.reaper.wakeAll()
			m.opens.lookAll()
			m.notifier.changedAll()
			m.sealsChanged()
			m.quotas.wake.Notify()
			m.snapshots.permissionsChanged(cluster.RootIno)
		}
	}
}

// sealsChanged wakes the sealer and the lease. It does not block.
func (m *mount) sealsChanged() {
	m.sealer.wake.Notify()
	m.sealed.wake.Notify()
}
