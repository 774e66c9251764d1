package vfs

import (
	"maps"
	"sync"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/internal/wait"
)

// snapshotSeals presents a volume's snapshots as sealed trees, so that their files are
// delegated, and recalls the delegations of deleted ones.
type snapshotSeals struct {
	*env
	watchers *watchList

	wake wait.Signal

	mu   sync.Mutex
	used map[SnapshotID]SealID // the snapshots that may have delegations
}

// sealOf returns the seal of a snapshot, if it is readable on this node.
func (x *snapshotSeals) sealOf(id SnapshotID) (SealID, bool) {
	s, ok := x.View.Snapshot(id)
	if !ok {
		return SealID{}, false
	}
	seal := SealID{Volume: x.ID, Index: s.Index}
	x.mu.Lock()
	defer x.mu.Unlock()
	x.used[id] = seal
	return seal, true
}

func (x *snapshotSeals) recallDeleted() {
	x.mu.Lock()
	used := maps.Clone(x.used)
	x.mu.Unlock()
	for id, seal := range used {
		if _, ok := x.View.Snapshot(id); !ok {
			x.watchers.recalled(seal, 0)
			x.mu.Lock()
			delete(x.used, id)
			x.mu.Unlock()
		}
	}
}

// FindInSnapshot implements SnapshotFinder.
func (s *System) FindInSnapshot(r *Request, volume VolumeID, snapshot SnapshotID, ino Ino) (File, SealID, error) {
	m, err := s.mount(File{Volume: volume, Ino: ino})
	if err != nil {
		return File{}, SealID{}, err
	}
	t, err := m.replica.snapshotTree(r, snapshot)
	if err != nil {
		return File{}, SealID{}, err
	}
	seal, ok := m.snapshots.sealOf(snapshot)
	if !ok {
		return File{}, SealID{}, cluster.ESTALE
	}
	f, _, err := t.find(ino)
	return f, seal, err
}
