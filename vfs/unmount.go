package vfs

import (
	"maps"

	"github.com/hawserfs/hawser/cluster"
)

// An ending is a mount that is shutting down.
type ending struct {
	*mount
	done chan struct{}
}

// An unmounted volume is deleted, or else absent.
type unmounted struct {
	changes uint64 // Mount.Changes
	absent  *Absent
}

// Mount starts to serve a volume. It only notes the MoveStep if the volume is already mounted,
// unless it has been deleted and restored since.
func (s *System) Mount(v Mount) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.base.Err() != nil {
		return
	}
	if was := (*s.mounts.Load())[v.ID]; was != nil && was.Changes == v.Changes {
		was.migrants.moveStep.Store(v.MoveStep)
		return
	} else if was != nil {
		s.unmount(v.ID, unmounted{changes: v.Changes})
	}
	if e := s.ending[v.ID]; e != nil {
		// Wait for the old mount, so that it does not report its writer as fenced by the new
		// one.
		e.end()
		<-e.done
		delete(s.ending, v.ID)
	}
	m := newMount(s, v)
	mounts, others := maps.Clone(*s.mounts.Load()), maps.Clone(*s.unmounted.Load())
	mounts[v.ID] = m
	delete(others, v.ID)
	s.show(mounts, others)
	m.start()
}

// Unmount stops serving a deleted volume, whose files then return ESTALE.
// changes is the new Mount.Changes.
func (s *System) Unmount(id VolumeID, changes uint64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.base.Err() == nil {
		s.unmount(id, unmounted{changes: changes})
	}
}

// unmount is Unmount with s.mu held.
func (s *System) unmount(id VolumeID, state unmounted) {
	mounts, others := maps.Clone(*s.mounts.Load()), maps.Clone(*s.unmounted.Load())
	m := mounts[id]
	delete(mounts, id)
	others[id] = state
	s.show(mounts, others)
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

// show publishes the mounted volumes and the others. The caller holds s.mu.
func (s *System) show(mounts map[VolumeID]*mount, others map[VolumeID]unmounted) {
	change := uint64(1)
	for _, m := range mounts {
		change += 1 + m.Changes
	}
	for _, u := range others {
		change += 1 + u.changes
	}
	s.unmounted.Store(&others)
	s.mounts.Store(&mounts)
	s.listed.Store(change)
}

// gone reports whether f belongs to a deleted volume, or to no volume.
func (s *System) gone(f File) bool {
	if f.Volume == cluster.ClusterGroup {
		return true
	}
	u, ok := (*s.unmounted.Load())[f.Volume]
	return ok && u.absent == nil
}
