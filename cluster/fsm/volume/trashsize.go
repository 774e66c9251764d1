package volume

import (
	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm"
)

// SizeRemoval stores the size of a removal, which the proposer has counted. It does nothing if the
// removal is gone or has one. A bin keeps its size up to date itself.
type SizeRemoval struct {
	Ino  cluster.Ino
	Size Usage
	// With Files, the command marks those for View.InTrash instead. The proposer has found all their
	// names in the removal that was made at the time Removed.
	Files   []RemovedFile
	Removed cluster.Time
}

// MaxRemovedFiles bounds SizeRemoval.Files.
const MaxRemovedFiles = 256

// A RemovedFile is a regular file, and the number of its names.
type RemovedFile struct {
	Ino   cluster.Ino
	Names uint32
}

// WithName returns u plus one name of an inode. A file's bytes are divided among its names, and a
// stand-in does not count.
func (u Usage) WithName(a *cluster.Attr) Usage {
	if IsStandIn(a) {
		return u
	}
	return Usage{Bytes: u.Bytes + a.Used/uint64(max(a.Nlink, 1)), Inodes: u.Inodes + 1}
}

func removalSizeKey(root cluster.Ino) []byte { return deletionKey(deletionSizes, uint64(root)) }

func applySizeRemoval(tx *fsm.Tx, _ *fsm.Envelope, c *SizeRemoval, dst []byte) ([]byte, cluster.Errno) {
	v := View{Reader: tx}
	r, exists := v.Removal(c.Ino)
	if _, known := v.RemovalSize(c.Ino); exists && !known && len(c.Files) == 0 {
		storeRemovalSize(tx, c.Ino, c.Size)
	}
	for _, f := range c.Files {
		if n, ok := loadInode(tx, f.Ino); ok && exists && r.Removed == c.Removed {
			n.trashed = trashMark{root: r.Ino, removed: r.Removed, names: f.Names}
			putInode(tx, &n)
		}
	}
	return dst, cluster.OK
}

// RemovalSize returns the names in a removal before freeing began, with their share of the bytes,
// and whether they have been counted. Stand-ins do not count.
func (v View) RemovalSize(root cluster.Ino) (size Usage, known bool) {
	val, ok := v.Get(nil, removalSizeKey(root))
	known = ok && parseNumbers(val, &size.Inodes, &size.Bytes)
	return size, known
}

func storeRemovalSize(tx *fsm.Tx, root cluster.Ino, size Usage) {
	tx.Set(removalSizeKey(root), appendUvarints(nil, size.Inodes, size.Bytes))
}

// resizeRemoval adds sign × change to the size of a removal, if that is known.
func resizeRemoval(tx *fsm.Tx, root cluster.Ino, change Usage, sign int64) {
	size, known := View{Reader: tx}.RemovalSize(root)
	if known {
		size.Inodes = addClamped(size.Inodes, sign*int64(change.Inodes))
		size.Bytes = addClamped(size.Bytes, sign*int64(change.Bytes))
		storeRemovalSize(tx, root, size)
	}
}
