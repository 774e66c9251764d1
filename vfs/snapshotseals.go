package vfs

import (
	"cmp"
	"maps"
	"sync"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm/volume"
	"github.com/hawserfs/hawser/internal/wait"
)

// snapshotSeals presents a volume's snapshots as sealed trees, so that their files are
// delegated. It recalls the delegations of a snapshot when that is deleted, when one of its
// files gets other permissions, and when a change closes a delegated old version (see isClosed),
// because the holder of a delegation does not ask for its users' rights again.
type snapshotSeals struct {
	*env
	watchers *watchList

	wake wait.Signal

	mu       sync.Mutex
	used     map[SnapshotID]SealID // the snapshots that may have delegations
	recalls  map[SnapshotID]uint64 // how often a snapshot's seal has ended, so that the next seal is another
	outdated Ino                   // the oldest inode that has got other permissions since the last recall, or 0
	// watched has a bit for each live file whose next change closes a delegated old version, or is nil if there is none.
	// Without it, every write in the volume would cause a recall. Files that share a bit cost only a needless recall.
	watched *[watchedBits / 8]byte
}

const watchedBits = 1 << 20

// watchedBit returns the place of an inode in snapshotSeals.watched.
func watchedBit(ino Ino) (index Ino, mask byte) { return ino % watchedBits / 8, 1 << (ino % 8) }

// recallShift places snapshotSeals.recalls above the log index in a SealID.
const recallShift = 44

// CommonIndex returns the part of s.Index on which all nodes agree. Each node counts the recalls of a snapshot by
// itself, so a stateid that a data server or the next front-end must accept cannot depend on that count.
func (s SealID) CommonIndex() uint64 { return s.Index % (1 << recallShift) }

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

// sealOfFile is sealOf for a file that may be delegated. A file that isClosed, or whose live version has other
// permissions, may not: the delegation would serve all users of its client, and might have been granted by a failed
// node before the change.
func (x *snapshotSeals) sealOfFile(f File) (SealID, bool) {
	seal, ok := x.sealOf(f.Snapshot)
	t, err := x.View.At(f.Snapshot)
	if !ok || err != nil {
		return SealID{}, false
	}
	old, _ := t.Inode(f.Ino)
	if old.Type != cluster.TypeRegular {
		return seal, true
	}
	if isShared(f, &old) {
		live, exists := x.View.Inode(f.Ino)
		return seal, !exists || volume.PermissionsOf(&live) == volume.PermissionsOf(&old)
	}
	x.watch(f.Ino) // after sealOf, so that whatever clears the watch also ends this seal
	live, _ := x.View.Inode(f.Ino)
	return seal, !isClosed(&old, &live)
}

// watch makes the next change of a live file end the seals.
func (x *snapshotSeals) watch(ino Ino) {
	x.mu.Lock()
	defer x.mu.Unlock()
	if x.watched == nil {
		x.watched = new([watchedBits / 8]byte)
	}
	index, mask := watchedBit(ino)
	x.watched[index] |= mask
}

// changed ends the seals of all snapshots if a file is watched. It does not block.
func (x *snapshotSeals) changed(ino Ino) {
	x.mu.Lock()
	defer x.mu.Unlock()
	if index, mask := watchedBit(ino); x.watched != nil && x.watched[index]&mask != 0 {
		x.watched, x.outdated = nil, cluster.RootIno
		x.wake.Notify()
	}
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
