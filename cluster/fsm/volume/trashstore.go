package volume

import (
	"cmp"
	"encoding/binary"
	"slices"
	"strconv"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm"
	"github.com/hawserfs/hawser/cluster/fsm/codec"
)

// trashKey holds the inode number of the trash, while there is one.
var trashKey = []byte{prefixTrash}

// trashSize is the size of the trash, which no other directory has. Backups hold no trashKey, so
// a mirror recognizes the trash by it.
const trashSize = 1

// IsTrash reports whether a is the directory that holds the removed trees.
func IsTrash(a *cluster.Attr) bool { return a.Type == cluster.TypeDirectory && a.Size == trashSize }

// removalName returns the name of a removal's entry and attribute in the trash.
func removalName(ino cluster.Ino) string { return strconv.FormatUint(uint64(ino), 10) }

// trashIno returns the inode number of the trash, or 0 if there is none.
func trashIno(r fsm.Reader) cluster.Ino {
	s := scratches.Get().(*scratch)
	defer scratches.Put(s)
	val, _ := r.Get(s.val[:0], trashKey)
	ino, _ := binary.Uvarint(val)
	return cluster.Ino(ino)
}

// noteTrash updates trashKey for an inode that has become the trash, or has ceased to be it.
func noteTrash(tx *fsm.Tx, ino cluster.Ino, isTrash bool) {
	if isTrash {
		tx.Set(trashKey, codec.AppendUvarint(nil, uint64(ino)))
	} else if trashIno(tx) == ino {
		tx.Delete(trashKey)
	}
}

// openTrash returns the trash. If that is new, the caller must store it.
func openTrash(tx *fsm.Tx, rec *record) inode {
	if ino := trashIno(tx); ino != 0 {
		trash, _ := loadInode(tx, ino)
		return trash
	}
	root, _ := loadInode(tx, cluster.RootIno)
	trash := inode{
		Ino: rec.NextIno, Gen: rootGen, Type: cluster.TypeDirectory, Nlink: 2, Size: trashSize,
		Atime: tx.Time(), Btime: tx.Time(), Parent: cluster.RootIno, Class: root.Class,
	}
	rec.NextIno++
	storeRecord(tx, rec)
	addUsage(tx, 0, 1)
	noteTrash(tx, trash.Ino, true)
	return trash
}

// store writes the record of r. The caller stores trash.
func (r *Removal) store(tx *fsm.Tx, trash *inode) {
	u := Update{Xattr: removalName(r.Ino), Value: string(appendRemoval(nil, r))}
	u.setXattr(tx, trash)
}

// forget deletes the record of a removal whose entry has left the trash, and the trash with its last one.
func (r *Removal) forget(tx *fsm.Tx, trash *inode) {
	u := Update{Xattr: removalName(r.Ino), Remove: true}
	u.setXattr(tx, trash)
	deleteIfStored(tx, removalSizeKey(r.Ino))
	if storeInode(tx, trash); trash.Entries == 0 {
		dropInode(tx, trash.Ino)
	}
}

func loadRemoval(r fsm.Reader, trash cluster.Ino, name string) (Removal, bool) {
	_, val, ok := loadXattr(r, trash, name)
	if !ok {
		return Removal{}, false
	}
	removal, ok := parseRemoval(val)
	if !ok {
		damaged("a removal in the trash", uint64(trash))
	}
	return removal, true
}

// Removal returns the removal whose root is ino, and whether it exists.
func (v View) Removal(ino cluster.Ino) (Removal, bool) {
	return loadRemoval(v.Reader, trashIno(v.Reader), removalName(ino))
}

// Removals returns the removals, oldest first.
func (v View) Removals() (list []Removal) {
	trash := trashIno(v.Reader)
	names, _ := v.Xattrs(trash) // there are none without a trash
	for _, name := range names {
		if r, ok := loadRemoval(v.Reader, trash, name); ok {
			list = append(list, r)
		}
	}
	slices.SortStableFunc(list, func(a, b Removal) int { return cmp.Compare(a.Removed, b.Removed) })
	return list
}

// Removed reports whether a is the trash or a directory in it. Beyond maxAncestors levels it
// reports false; no directory can be moved to or from there.
func (v View) Removed(a *cluster.Attr) bool {
	if a.Type != cluster.TypeDirectory || a.Ino == cluster.RootIno {
		return false
	}
	// Every use of a directory needs this key, so it is not read through the locks of the cache.
	trash := fsm.DeriveFrom(v.Reader, prefixTrash, func() cluster.Ino { return trashIno(v.Reader) })
	return trash != 0 && (a.Ino == trash || a.Parent == trash || removedRoot(v.Reader, trash, a.Parent) != 0)
}

// A trashMark says that all names of a regular file were in one removal.
type trashMark struct {
	root    cluster.Ino
	removed cluster.Time // tells the removal from a later one of the same root
	names   uint32
}

// InTrash reports whether a is a regular file that is marked as having all its names in a removed tree. The mark
// ends with its removal, so an undo needs no walk. It also ends when freeing begins, because the count of names
// could then hide a new link.
func (v View) InTrash(a *cluster.Attr) bool {
	if a.Type != cluster.TypeRegular || fsm.DeriveFrom(v.Reader, prefixTrash, func() cluster.Ino { return trashIno(v.Reader) }) == 0 {
		return false
	}
	n, _ := loadInode(v.Reader, a.Ino)
	if n.trashed.root == 0 || n.trashed.names != n.Nlink {
		return false
	}
	r, ok := v.Removal(n.trashed.root)
	return ok && r.Removed == n.trashed.removed && r.Freed.Inodes == 0
}

// removedRoot returns the entry of the trash that is dir or one of its ancestors, or 0.
func removedRoot(r fsm.Reader, trash, dir cluster.Ino) cluster.Ino {
	for i := 0; i < maxAncestors && dir > cluster.RootIno; i++ {
		n, _ := loadInode(r, dir)
		if n.Parent == trash {
			return dir
		}
		dir = n.Parent
	}
	return 0
}

// formerAncestors returns where a file in dir was before its removal, in the form of
// appendAncestors. Exports judge it by that place, so a removal neither takes an open file from
// its client nor puts it under the rules of the whole volume.
func formerAncestors(r fsm.Reader, dir, file cluster.Ino) (ancestors []byte, removed bool) {
	trash := trashIno(r)
	if trash == 0 {
		return nil, false
	}
	root := file
	if dir != trash {
		if root = removedRoot(r, trash, dir); root == 0 {
			return nil, false
		}
	}
	removal, _ := loadRemoval(r, trash, removalName(root))
	return append(appendOrigins(nil, r, dir), removal.ancestors...), true
}

// formerParent returns dir, or if that is removed, the nearest of its former ancestors that is not.
func formerParent(r fsm.Reader, dir, file cluster.Ino) cluster.Ino {
	for range MaxRemovals { // an ancestor can only have been removed later
		ancestors, removed := formerAncestors(r, dir, file)
		if !removed {
			break
		}
		dir = cmp.Or(firstExisting(r, ancestors), cluster.RootIno)
	}
	return dir
}

// checkTrash verifies that the trash is known and has a valid record for each of its entries.
func (c *checker) checkTrash() {
	ino := trashIno(c.Reader)
	if ino == 0 {
		return
	}
	v := View{Reader: c.Reader}
	names, _ := v.Xattrs(ino)
	if trash, _ := c.inode(ino); !IsTrash(&trash.Attr) || trash.Entries == 0 || trash.Entries != uint64(len(names)) {
		c.inodef(ino, "is recorded as the trash, but has %d entries and %d removals", trash.Entries, len(names))
	}
	for _, name := range names {
		_, val, _ := loadXattr(c.Reader, ino, name)
		e, _ := v.Lookup(ino, name)
		if r, ok := parseRemoval(val); !ok || removalName(r.Ino) != name || r.Ino != e.Ino {
			c.inodef(e.Ino, "the record of removal %q is corrupt, or has no entry in the trash", name)
		}
	}
}
