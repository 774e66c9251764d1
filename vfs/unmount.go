package vfs

import (
	"context"
	"maps"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm"
	"github.com/hawserfs/hawser/cluster/fsm/volume"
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
	deleted *Deleted
}

// Deleted is the replica of a deleted volume that can still be restored. The volume keeps the locks and
// shares of NFSv3 hosts, who would not notice their loss. A host can still release them, because it does
// not ask a second time.
type Deleted struct {
	Group Group
	View  volume.View
}

// deleted returns the replica of f's volume if that is deleted, and otherwise nil.
func (s *System) deleted(f File) *Deleted { return (*s.unmounted.Load())[f.Volume].deleted }

// release commits a command that releases locks or states in a deleted volume, which has no writer.
func (s *System) release(ctx context.Context, d *Deleted, b fsm.Body) error {
	index, result, err := d.Group.Propose(ctx, fsm.AppendCommand(nil, fsm.Envelope{Kind: b.Kind(), Time: s.cfg.Now()}, b))
	if err != nil {
		return err
	}
	if _, err := fsm.SplitResult(result); err != nil {
		return err
	}
	return d.Group.WaitApplied(ctx, index)
}

// Mount starts to serve a volume. It does nothing if the volume is already mounted,
// unless it has been deleted and restored since.
func (s *System) Mount(v Mount) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.base.Err() != nil {
		return
	}
	if was := (*s.mounts.Load())[v.ID]; was != nil && was.Changes == v.Changes {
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
// changes is the new Mount.Changes. d is nil if the volume is purged, or this node does not serve its pool.
func (s *System) Unmount(id VolumeID, changes uint64, d *Deleted) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.base.Err() == nil {
		s.unmount(id, unmounted{changes: changes, deleted: d})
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
