package volume

import (
	"fmt"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm"
)

// The commands of lifecycle rules fail with ECONFLICT if their fence or another of their
// conditions does not hold.

// These limits must not change: logs replay with them.
const (
	MaxSuccessors   = 1000
	successorInodes = 8192 // after which DetachUnit walks no further successor
	reclaimStep     = 256  // entries that one ReclaimUnit removes
)

// A UnitRef names a directory entry as a scan saw it.
type UnitRef struct {
	Name   string
	Ino    cluster.Ino
	Mtime  cluster.Time // of Ino
	Digest uint64
}

// A UnitTarget is the subject of a lifecycle command.
type UnitTarget struct {
	Fence JobFence
	Dir   cluster.Ino
	UnitRef
}

// DetachUnit renames an unchanged, idle unit to its DetachedName, if its directory is
// still at Path and its Successors, the newer units that replace it, are unchanged too.
// Once it has walked successorInodes of those, it checks only the roots of the others.
type DetachUnit struct {
	UnitTarget
	Path       string
	Successors []UnitRef
	// Large makes the command check only the root of each unit whose Digest is 0.
	Large bool
	// SparesSeals makes the command fail in a tree that a seal has yet to mark.
	SparesSeals bool
}

// ReattachUnit gives a detached unit its Name. It fails with EEXIST if that is taken.
type ReattachUnit struct{ UnitTarget }

// ReclaimUnit removes some entries of a detached unit, and finally the unit. It fails with
// ENOTEMPTY at a file that has a writer, or was written after Written.
type ReclaimUnit struct {
	UnitTarget
	Written cluster.Time
}

// ConvertUnit begins the conversion of an unchanged, idle unit, which may be a single file.
type ConvertUnit struct {
	UnitTarget
	Path  string // for display
	Class cluster.Class
	Large bool // as in DetachUnit
}

// DetachedName returns the name that a unit has while it is being deleted.
func DetachedName(ino cluster.Ino) string { return fmt.Sprintf(".hawser-deleting-%d", ino) }

func (u *UnitRef) present(tx *fsm.Tx, dir cluster.Ino) bool {
	n := childInode(tx, dir, u.Name)
	return n.Ino != 0 && n.Ino == u.Ino && n.Mtime == u.Mtime
}

func (u *UnitRef) intact(tx *fsm.Tx) (inodes int, ok bool) {
	now := View{Reader: tx}.Unit(u.Ino, nil)
	return now.Inodes, now.Digest == u.Digest && now.idle()
}

func (t *UnitTarget) unchanged(tx *fsm.Tx, large bool) (ok bool) {
	if t.Fence.holds(tx) && t.present(tx, t.Dir) && !(View{Reader: tx}).Immutable(t.Dir) {
		if large && t.Digest == 0 {
			return !View{Reader: tx}.holdsSealOrJunction(t.Ino)
		}
		_, ok = t.intact(tx)
	}
	return ok
}

func (t *UnitTarget) detached(tx *fsm.Tx) bool {
	return t.Fence.holds(tx) && t.Ino != 0 && childInode(tx, t.Dir, DetachedName(t.Ino)).Ino == t.Ino
}

func applyDetachUnit(tx *fsm.Tx, _ *fsm.Envelope, c *DetachUnit, dst []byte) ([]byte, cluster.Errno) {
	v := View{Reader: tx}
	if v.DirAt(c.Path) != c.Dir || !c.unchanged(tx, c.Large) || c.SparesSeals && v.InSealedTree(c.Dir) {
		return dst, cluster.ECONFLICT
	}
	walked := 0
	for _, s := range c.Successors {
		inodes, ok := 0, s.present(tx, c.Dir)
		rootOnly := c.Large && s.Digest == 0
		if ok && !rootOnly && walked < successorInodes {
			inodes, ok = s.intact(tx)
		}
		if !ok {
			return dst, cluster.ECONFLICT
		}
		walked += inodes
	}
	return dst, relabel(tx, c.Dir, c.Name, DetachedName(c.Ino))
}

func applyReattachUnit(tx *fsm.Tx, _ *fsm.Envelope, c *ReattachUnit, dst []byte) ([]byte, cluster.Errno) {
	if !c.detached(tx) {
		return dst, cluster.ECONFLICT
	}
	if errno := CheckName(c.Name); errno != cluster.OK {
		return dst, errno
	}
	return dst, relabel(tx, c.Dir, DetachedName(c.Ino), c.Name)
}

// relabel renames an existing entry within its directory. Unlike Rename, it replaces
// nothing and leaves the entry's inode, and thus its digest, as it is.
func relabel(tx *fsm.Tx, ino cluster.Ino, from, to string) cluster.Errno {
	rec, _ := loadRecord(tx)
	if _, taken := findDirent(tx, &rec, ino, to); taken {
		return cluster.EEXIST
	}
	e, _ := findDirent(tx, &rec, ino, from)
	deleteDirent(tx, ino, &e)
	n := mustInode(tx, &e.Dirent)
	dir, _ := loadInode(tx, ino)
	n.emitChanged(tx)
	n.renameQuota(tx, &dir, &dir)
	dir.modify(tx)
	storeInode(tx, &dir)
	e.Name = to
	return insertDirent(tx, &rec, ino, e.Dirent)
}

func applyReclaimUnit(tx *fsm.Tx, _ *fsm.Envelope, c *ReclaimUnit, dst []byte) ([]byte, cluster.Errno) {
	if !c.detached(tx) {
		return dst, cluster.ECONFLICT
	}
	budget := reclaimStep
	return dst, c.remove(tx, c.Dir, DetachedName(c.Ino), 0, &budget)
}

// remove deletes an entry, depth first, until the budget is spent.
func (c *ReclaimUnit) remove(tx *fsm.Tx, parent cluster.Ino, name string, depth int, budget *int) cluster.Errno {
	v, n := View{Reader: tx}, childInode(tx, parent, name)
	_, open := v.writerOf(n.Ino)
	if depth > MaxUnitDepth || n.Type != cluster.TypeDirectory && (lastWritten(&n.Attr) > c.Written || open) {
		return cluster.ENOTEMPTY
	}
	if n.Entries > 0 {
		for _, e := range v.firstEntries(n.Ino, *budget) {
			if errno := c.remove(tx, n.Ino, e.Name, depth+1, budget); errno != cluster.OK || *budget == 0 {
				return errno
			}
		}
		n, _ = loadInode(tx, n.Ino)
	}
	*budget--
	rec, _ := loadRecord(tx)
	dir, _ := loadInode(tx, parent)
	e, _ := findDirent(tx, &rec, parent, name)
	return removeEntry(tx, &dir, &e, &n)
}

func applyConvertUnit(tx *fsm.Tx, _ *fsm.Envelope, c *ConvertUnit, dst []byte) ([]byte, cluster.Errno) {
	if !c.unchanged(tx, c.Large) {
		return dst, cluster.ECONFLICT
	}
	return applyPutConversion(tx, nil, &PutConversion{NewConversion(c.Ino, c.Path, c.Class)}, dst)
}
