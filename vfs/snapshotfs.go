package vfs

import (
	"math"
	"math/bits"

	"github.com/hawserfs/hawser/cluster"
)

// A SnapshotID names one snapshot of a volume. Zero means the live tree.
//
// A File in a snapshot has the Ino and Gen of the live file, but shares no opens
// or locks with it. Changing it fails with EROFS, and reading it with ESTALE once the snapshot
// is deleted. Shared locks and opens for reading always succeed and are not stored.
type SnapshotID = cluster.SnapshotID

const (
	// SnapshotDir is the name of the unlisted directory that has one entry for each snapshot
	// of its parent. A real entry of that name hides it.
	SnapshotDir = ".snapshot"
	// SnapshotList is the File.Snapshot of a SnapshotDir, whose other fields are its parent's.
	SnapshotList SnapshotID = math.MaxUint32
)

// A SnapshotFinder is a SealFS that reports each snapshot as a sealed tree. Deleting the
// snapshot, or changing the permissions of a live file that it has, calls SealWatcher.Unsealing once,
// and does not wait for the delegations.
type SnapshotFinder interface {
	// FindInSnapshot is like SealFinder.FindSealed for a file in a snapshot.
	FindInSnapshot(r *Request, volume VolumeID, snapshot SnapshotID, ino Ino) (File, SealID, error)
}

// Live reports whether f is neither in a snapshot nor a SnapshotDir, and not Control.
func (f File) Live() bool { return f.Snapshot == 0 }

// At returns the same inode in a snapshot, or with 0 in the live tree. It may not exist there.
func (f File) At(id SnapshotID) File {
	f.Snapshot = id
	return f
}

// ID returns the inode number that clients see. It differs between the versions of a file,
// or cp and diff would take them for the same. The snapshot's bits grow down from bit 61,
// so IDs are unique for, say, 2^42 inodes and 2^20 snapshots in the life of a volume.
func (f File) ID() Ino {
	switch {
	case f.Live():
		return f.Ino
	case f.synthetic():
		return f.Ino ^ 1<<62 ^ Ino(SnapshotList-f.Snapshot)<<54
	}
	return f.Ino ^ Ino(bits.Reverse64(uint64(f.Snapshot))>>2)
}
