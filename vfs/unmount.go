package vfs

import (
	"context"
	"maps"
	"time"

	"github.com/hawserfs/hawser/cluster"
)

// unmountWait bounds how long what is held of a deleted volume is committed.
const unmountWait = 10 * time.Second

// ending is a mount that is on its way out.
type ending struct {
	*mount
	done chan struct{}
}

// Mount serves a volume from now on. A volume that is mounted already stays as it is,
// unless it was deleted and came back meanwhile.
func (s *System) Mount(v Mount) {
	s.mu.Lock()
	defer s.mu.Unlock()
	old := *s.mounts.Load()
	if was := old[v.ID]; s.base.Err() != nil || was != nil && was.Changes == v.Changes {
		return
	} else if was != nil {
		s.unmount(v.ID, v.Changes)
	}
	if e := s.ending[v.ID]; e != nil {
		// Its writer must not be taken for one that was fenced by this one.
		e.end()
		<-e.done
		delete(s.ending, v.ID)
	}
	m := newMount(s, v)
	mounts, deleted := maps.Clone(*s.mounts.Load()), maps.Clone(*s.deleted.Load())
	mounts[v.ID] = m
	delete(deleted, v.ID)
	s.show(mounts, deleted)
	m.start()
}

// Unmount says that a volume was deleted: whoever names a file of it is told ESTALE.
// What is held of it is committed in the background, as far as that is possible within a
// moment, for the volume may come back: by Mount. changes is as in Mount.
func (s *System) Unmount(id VolumeID, changes uint64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.base.Err() == nil {
		s.unmount(id, changes)
	}
}

// unmount is Unmount with s.mu held.
func (s *System) unmount(id VolumeID, changes uint64) {
	mounts, deleted := maps.Clone(*s.mounts.Load()), maps.Clone(*s.deleted.Load())
	m := mounts[id]
	delete(mounts, id)
	deleted[id] = changes
	s.show(mounts, deleted)
	if m == nil {
		return
	}
	e := &ending{m, make(chan struct{})}
	s.ending[id] = e
	s.tasks.Go(func() {
		defer close(e.done)
		m.finish()
	})
}

// show makes these the volumes that there are, with s.mu held.
func (s *System) show(mounts map[VolumeID]*mount, deleted map[VolumeID]uint64) {
	change := uint64(1)
	for _, m := range mounts {
		change += 1 + m.Changes
	}
	for _, n := range deleted {
		change += 1 + n
	}
	s.deleted.Store(&deleted)
	s.mounts.Store(&mounts)
	s.listed.Store(change)
}

// gone reports whether f is of a volume that was deleted, or of none.
func (s *System) gone(f File) bool {
	if f.Volume == cluster.ClusterGroup {
		return true
	}
	_, deleted := (*s.deleted.Load())[f.Volume]
	return deleted
}

// finish ends a mount that nobody can find any more.
func (m *mount) finish() {
	ctx, cancel := context.WithTimeout(m.base, unmountWait)
	defer cancel()
	if err := m.flushAll(ctx); err != nil {
		m.sys.cfg.Logger.Warn("failed to commit unstable data of a deleted volume; restoring the volume will not recover those writes", "volume", m.Name, "err", err)
	}
	m.end()
	m.cancel()
	if s := m.writer.Current(); s != nil {
		s.Fence()
		m.held.drop(m, s)
	}
	l := &m.sys.watchers
	l.mu.RLock()
	defer l.mu.RUnlock()
	for _, w := range l.list {
		if w, ok := (*w).(UnmountWatcher); ok {
			w.Unmounted(m.ID)
		}
	}
}
