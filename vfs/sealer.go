package vfs

import (
	"errors"
	"slices"
	"time"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm"
	"github.com/hawserfs/hawser/cluster/fsm/volume"
	"github.com/hawserfs/hawser/vfs/writer"
)

// A sealer does a front-end's part of sealing and unsealing. Every front-end runs one,
// and the progress is in the state machine, so the work survives any crash. One goroutine
// owns the fields; losing them only lengthens a wait.
type sealer struct {
	m    *mount
	wake chan struct{}

	unsealing map[uint64]time.Time // when each seal was first seen as Unsealing
	fenced    uint32               // View.FencedWriters
	fencedAt  time.Time            // when that value was first seen
}

// sealsChanged wakes the sealer and the lease. It does not block.
func (m *mount) sealsChanged() {
	for _, wake := range [...]chan struct{}{m.sealer.wake, m.sealed.wake} {
		select {
		case wake <- struct{}{}:
		default:
		}
	}
}

// hasSeals reports whether the volume has a seal in any state.
func (x *sealer) hasSeals() bool { return len(x.m.View.Seals()) > 0 }

// run takes the next step for each seal. A step that makes progress wakes it again.
func (x *sealer) run() {
	m := x.m
	seals := m.View.Seals()
	if len(seals) == 0 {
		return
	}
	if n := m.View.FencedWriters(); n != x.fenced {
		x.fenced, x.fencedAt = n, time.Now()
	}
	session, err := m.writer.Session(m.base)
	if err != nil {
		return
	}
	unsealing := map[uint64]time.Time{}
	for i := range seals {
		var cmd fsm.Body
		s := &seals[i]
		confirmed := slices.Contains(s.Confirmed, session.ID())
		switch s.State {
		case volume.SealMarking:
			cmd = volume.AdvanceSeal{ID: s.ID}
		case volume.SealFlushing:
			cmd = x.flushStep(s, confirmed)
		case volume.Unsealing:
			since, ok := x.unsealing[s.ID]
			if !ok {
				since = time.Now()
			}
			unsealing[s.ID] = since
			cmd = x.unsealStep(s, confirmed, since)
		}
		if cmd == nil {
			continue
		}
		if _, _, err := m.proposeBy(session, NewRequest(m.base, Cred{}), cmd); err != nil {
			m.sys.cfg.Logger.Debug("failed to advance a seal", "volume", m.Name, "path", s.Path, "err", err)
		}
	}
	x.unsealing = unsealing
}

// flushStep returns the next command for a seal in SealFlushing, or nil.
func (x *sealer) flushStep(s *volume.Seal, confirmed bool) fsm.Body {
	switch {
	case !confirmed && !x.m.stepsPending(s.ID) && x.flush(s):
		return volume.ConfirmSeal{ID: s.ID, State: s.State}
	case len(x.m.View.Unconfirmed(s)) == 0:
		return volume.AdvanceSeal{ID: s.ID}
	}
	return nil
}

// flush commits the dirty data of a marked tree, and reports whether none is left. No more
// can arrive: bufferWrite checks the mark under the lock that flushFile takes.
func (x *sealer) flush(s *volume.Seal) bool {
	m := x.m
	var err error
	for _, h := range m.dirty.all() {
		if a, _ := m.View.Inode(h.ino); a.Seal == s.ID {
			err = errors.Join(err, m.flushFile(NewRequest(m.base, Cred{}), h, true))
		}
		m.dirty.put(h)
	}
	if err != nil {
		m.sys.cfg.Logger.Warn("failed to flush dirty data before sealing; will retry", "volume", m.Name, "path", s.Path, "err", err)
	}
	return err == nil
}

// unsealStep returns the next command for a seal that is Unsealing, or nil.
func (x *sealer) unsealStep(s *volume.Seal, confirmed bool, since time.Time) fsm.Body {
	m, cfg := x.m, &x.m.sys.cfg
	if !confirmed {
		m.sealed.refresh() // stops new grants
		if m.sys.watchers.recalled(SealID{Volume: m.ID, Index: s.ID}, cfg.ClientLease) {
			return volume.ConfirmSeal{ID: s.ID, State: s.State}
		}
		return nil
	}
	lease := cfg.SealLease + cfg.SealLease/4 // clock rates may differ
	// A fenced front-end recalls nothing, and may grant until its lease expires.
	orphans := x.fenced != s.Fenced && time.Since(x.fencedAt) < lease+cfg.ClientLease
	if orphans || time.Since(since) < lease || len(m.View.Unconfirmed(s)) > 0 {
		return nil
	}
	return volume.FinishUnseal{ID: s.ID, Fenced: x.fenced}
}

// recalled recalls the delegations granted under id and reports whether all are gone.
// Those of a watcher that has left last for a client lease.
func (l *watchList) recalled(id SealID, clientLease time.Duration) bool {
	l.mu.RLock()
	defer l.mu.RUnlock()
	outstanding := 0
	for _, w := range l.list {
		if w, ok := (*w).(SealWatcher); ok {
			outstanding += w.Unsealing(id)
		}
	}
	return outstanding == 0 && time.Since(l.sealWatcherLeft) >= clientLease
}

// checkUnsealed returns EROFS if a seal has marked a file. Otherwise any seal of the file
// still needs the confirmation of s.
func (m *mount) checkUnsealed(r *Request, s *writer.Session, ino Ino) error {
	// A seal that completed before s was opened did not wait for s.
	if m.Group.Applied() < s.Opened() {
		if err := m.Group.WaitApplied(r.ctx, s.Opened()); err != nil {
			return again("waiting for the local replica to catch up", err)
		}
	}
	if !m.immutable(ino) {
		return nil
	}
	if err := m.strict(r); err != nil { // it may have been unsealed
		return err
	}
	if m.immutable(ino) {
		return cluster.EROFS
	}
	return nil
}
