package vfs

import (
	"cmp"
	"maps"
	"sync"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/internal/wait"
)

// snapshotSeals presents a volume's snapshots as sealed trees, so that their files are
// delegated. It recalls the delegations of a snapshot when that is deleted, and when one of its
// files gets other permissions, because the holder of a delegation does not ask for those again.
type snapshotSeals struct {
	*env
	watchers *watchList

	wake wait.Signal

	mu       sync.Mutex
	used     map[SnapshotID]SealID // the snapshots that may have delegations
	recalls  map[SnapshotID]uint64 // how often a snapshot's seal has ended, so that the next seal is another
	outdated Ino                   // the oldest inode that has got other permissions since the last recall, or 0
}

// recallShift places snapshotSeals.recalls above the log index in a SealID.
const recallShift = 44

// sealOf returns the seal of a snapshot, if it is readable on this node.
func (x *snapshotSeals) sealOf(id SnapshotID) (SealID, bool) {
	s, ok := x.View.Snapshot(id)
	if !ok {
		return SealID{}, false
	}
	x.mu.Lock()
	defer x.mu.Unlock()
	x.used[id] = SealID{Volume: x.ID, Index: s.Index + x.recalls[id]<<recallShift}
	return x.used[id], true
}

// permissionsChanged ends the seals of the snapshots that may have an inode. It does not block.
func (x *snapshotSeals) permissionsChanged(ino Ino) {
	x.mu.Lock()
	defer x.mu.Unlock()
	if len(x.used) > 0 {
		x.outdated = min(cmp.Or(x.outdated, ino), ino)
		x.wake.Notify()
	}
}

// recallOutdated recalls the delegations under the seals that have ended.
func (x *snapshotSeals) recallOutdated() {
	x.mu.Lock()
	used, outdated := maps.Clone(x.used), x.outdated
	x.outdated = 0
	x.mu.Unlock()
	for id, seal := range used {
		if s, ok := x.View.Snapshot(id); !ok || outdated != 0 && s.MayHave(outdated) {
			x.mu.Lock()
			delete(x.used, id)
			if x.recalls[id]++; !ok {
				delete(x.recalls, id)
			}
			x.mu.Unlock()
			x.watchers.recalled(seal, 0)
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
