package vfs

import (
	"maps"
	"time"

	"github.com/hawserfs/hawser/cluster"
)

// unmountWait bounds the time spent committing the dirty data of a deleted volume.
const unmountWait = 10 * time.Second

// An ending is a mount that is shutting down.
type ending struct {
	*mount
	done chan struct{}
}

// Mount starts to serve a volume. It does nothing if the volume is already mounted, unless it
// has been deleted and restored since.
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
		// Wait for the old mount, so that it does not report its writer as fenced by the new
		// one.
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

// Unmount stops serving a deleted volume, whose files then return ESTALE. It briefly tries to
// commit the dirty data in the background, because the volume may be restored and mounted again.
// changes is the new Mount.Changes.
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

// show publishes the mounted and deleted volumes. The caller holds s.mu.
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

// gone reports whether f belongs to a deleted volume, or to no volume.
func (s *System) gone(f File) bool {
	if f.Volume == cluster.ClusterGroup {
		return true
	}
	_, deleted := (*s.deleted.Load())[f.Volume]
	return deleted
}
