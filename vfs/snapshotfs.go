package vfs

import (
	"math"
	"math/bits"

	"github.com/hawserfs/hawser/cluster"
)

// A SnapshotID names one snapshot of a volume. Zero means the live tree.
//
// A File in a snapshot has the Ino and Gen of the live file (but see Shared), and shares no opens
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
// snapshot, or a change of a live file that can take rights to its old version away, calls
// SealWatcher.Unsealing once, and does not wait for the delegations.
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

// Shared returns the File that an old version has in a tree with cluster.SharedVersions. A file's handle leads to no
// directory, so the lookup records the setting in the handle, by inverting the generation. f must not be a directory.
func (f File) Shared() File {
	f.Gen = ^f.Gen
	return f
}

// isShared reports whether f is the Shared form of a file with the attributes a.
func isShared(f File, a *Attr) bool { return a.Type != cluster.TypeDirectory && f.Gen == ^a.Gen }

// idBits bounds the inode numbers that clients see. JavaScript rounds larger ones, and then takes
// different files for links to one.
const idBits = 53

// ID returns the inode number that clients see. It differs between the versions of a file,
// or cp and diff would take them for the same. The highest bit marks a synthetic file. A snapshot's bits grow down
// from the next one, so IDs are unique for, say, 2^35 inodes and 2^17 snapshots in the life of a volume.
func (f File) ID() Ino {
	const syntheticBit, entryShift = idBits - 1, idBits - 9
	if f.synthetic() {
		return f.Ino ^ 1<<syntheticBit ^ Ino(SnapshotList-f.Snapshot)<<entryShift
	}
	return f.Ino ^ Ino(bits.Reverse64(uint64(f.Snapshot))>>(64-syntheticBit))
}
