package vfs

import (
	"context"
	"errors"
	"math"
	"sync/atomic"
	"time"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm"
	"github.com/hawserfs/hawser/cluster/fsm/volume"
	"github.com/hawserfs/hawser/internal/optrace"
	"github.com/hawserfs/hawser/internal/wait"
	"github.com/hawserfs/hawser/vfs/writer"
)

// A mount is a volume as a System serves it.
type mount struct {
	Mount
	sys    *System
	writer *writer.Writer
	base   context.Context // ends with Unmount or Shutdown
	end    context.CancelFunc
	cancel func() // ends the subscription

	own    atomic.Uint64 // index of this front-end's last command
	synced syncPoint     // when the last applied read index was requested
	losses losses        // how often unstable data was lost: part of the verifier

	fencedID atomic.Uint32 // the last session known to be fenced
	leasedID atomic.Uint32 // the last session that Config.AwaitLease has confirmed

	dirty    dirtyTable
	flusher  wait.Signal // runs flushOld
	opens    openTable
	touches  touchSet
	reaper   reaper
	streams  streamTable
	near     neighbours
	preloads preloadBudget

	sealer sealer
	sealed sealLease
	steps  stepTable
	quotas quotaWorker
	mirror mirrorGate

	snapshots snapshotSeals

	drops   dropQueue
	woken   fileSet // files whose locks or states were released
	changes fileSet // open files that changed; bounded by the number of opens
	grants  fileSet // open files that got a write delegation
	recalls fileSet // open files whose write delegations must be recalled
}

func newMount(s *System, v Mount) *mount {
	m := &mount{Mount: v, sys: s, flusher: wait.NewSignal()}
	m.base, m.end = context.WithCancel(s.base)
	m.writer = writer.New(writer.Config{
		Group: v.Group, Node: s.cfg.Node, Nonce: s.cfg.Nonce, Now: s.cfg.Now, Logger: s.cfg.Logger, Base: m.base,
	})
	m.dirty.files = make(map[Ino]*dirtyFile)
	m.opens.init()
	m.drops.init()
	m.sealer = sealer{m: m, wake: make(chan struct{}, 1)}
	m.sealed = sealLease{m: m, wake: make(chan struct{}, 1)}
	m.snapshots = snapshotSeals{m: m, wake: wait.NewSignal(), used: map[SnapshotID]SealID{}}
	m.quotas = newQuotaWorker(m)
	m.woken.init(maxWoken)
	m.changes.init(math.MaxInt)
	m.grants.init(math.MaxInt)
	m.recalls.init(math.MaxInt)
	m.grants.wake = m.recalls.wake // one goroutine sends both notifications
	m.touches.inos = make(map[Ino]struct{})
	return m
}

// start begins the background work.
func (m *mount) start() {
	// Listen first, because a writer that missed an unlink would keep the file alive forever.
	m.cancel = m.listen(m.event)
	m.mirror.refresh(m)
	s := m.sys
	m.every(min(s.cfg.HoldFor/4+1, time.Second), m.flusher, m.flushOld)
	m.every(s.cfg.TouchEvery, nil, m.touchAll)
	m.every(s.cfg.ReleaseEvery, m.opens.wake, m.releaseUnlinked)
	m.every(s.cfg.ReleaseEvery, nil, m.reap)
	s.tasks.Go(m.dropLoop)
	m.every(time.Minute, m.woken.wake, m.notifyUnlocked)
	m.every(time.Minute, m.changes.wake, m.notifyChanged)
	m.every(time.Minute, m.recalls.wake, m.notifyDelegations)
	m.everyWhile(m.sealer.hasSeals, s.cfg.SealLease/3+1, m.sealer.wake, m.sealer.run)
	m.everyWhile(m.sealed.needed, s.cfg.SealLease/3+1, m.sealed.wake, m.sealed.renew)
	m.everyWhile(m.quotas.counting, resumeCountEvery, m.quotas.wake, m.quotas.run)
	m.every(time.Minute, m.snapshots.wake, m.snapshots.recallDeleted)
}

// propose executes a command for r. It returns EAGAIN if the command had no effect because this
// front-end was fenced. It does not retry, because the client may have made newer changes
// through another node.
func (m *mount) propose(r *Request, b fsm.Body) ([]byte, error) {
	s, err := m.leasedSession(r)
	if err != nil {
		return nil, err
	}
	body, _, err := m.proposeBy(s, r, b)
	if errors.Is(err, cluster.EFENCED) {
		err = cluster.EAGAIN
	}
	return body, err
}

// proposeBy executes a command of session s, for r.
func (m *mount) proposeBy(s *writer.Session, r *Request, b fsm.Body) ([]byte, uint64, error) {
	return m.proposeFrom(s, r, &fsm.Origin{}, b)
}

// proposeFrom executes a command of session s with an origin, for r.
func (m *mount) proposeFrom(s *writer.Session, r *Request, o *fsm.Origin, b fsm.Body) ([]byte, uint64, error) {
	defer r.trace.Enter(r.trace.Enter(optrace.Raft))
	index, body, err := s.ProposeFrom(r.ctx, o, b)
	if errors.Is(err, cluster.EDQUOT) {
		m.quotas.refused(r, chargedInode(b))
	}
	if errors.Is(err, cluster.EFENCED) {
		m.fenced(s)
		return nil, 0, err
	}
	if index > 0 {
		m.executed(index)
		r.changed(m.ID, index)
	}
	return body, index, err
}

// executed records the index of one of this front-end's commands.
func (m *mount) executed(index uint64) {
	for {
		old := m.own.Load()
		if old >= index || m.own.CompareAndSwap(old, index) {
			break
		}
	}
}

// fenced discards the uncommitted data of session s. Clients notice, because the write verifier
// includes the session.
func (m *mount) fenced(s *writer.Session) {
	s.Fence()
	m.dirty.drop(m, s)
	if m.fencedID.Swap(uint32(s.ID())) != uint32(s.ID()) {
		if m.base.Err() != nil {
			return // the volume is not served any more
		}
		m.sys.cfg.Logger.Warn("writer fenced", "volume", m.Name, "writer", s.ID())
		if m.sys.cfg.Fenced != nil {
			m.sys.cfg.Fenced(m.ID)
		}
	}
}

// verifier returns the write verifier for session s, which changes whenever dirty data may be
// lost.
func (m *mount) verifier(s *writer.Session) Verifier {
	return Verifier(s.ID())<<32 | Verifier(m.losses.Load())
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
			m.woken.add(e.Ino)
		case volume.EventChanged:
			m.changed(e.Ino)
		case volume.EventDelegated:
			m.delegation(&m.grants, e.Ino)
		case volume.EventRecall:
			m.delegation(&m.recalls, e.Ino)
		case volume.EventSeal:
			m.sealsChanged()
		case volume.EventSnapshots:
			m.snapshots.wake.Notify()
		case volume.EventUncounted:
			m.quotas.wake.Notify()
		case volume.EventSoftLimit:
			m.quotas.warn(e.Quota)
		case volume.EventReserved:
			m.sys.reserved.version.Add(1)
		case fsm.WriterFenced:
			m.reaper.rescan.Store(true)
			m.reaper.wake() // it may have had unlinked files open
			if s := m.writer.Current(); s != nil && s.ID() == e.Writer.ID {
				m.fenced(s)
			}
		case volume.EventMirror:
			m.mirror.refresh(m)
		case fsm.Restored:
			m.mirror.refresh(m)
			m.sys.reserved.version.Add(1)
			m.reaper.rescan.Store(true)
			m.reaper.wake()
			m.opens.lookAll()
			m.changedAll()
			m.sealsChanged()
			m.quotas.wake.Notify()
			m.snapshots.wake.Notify()
		}
	}
}
