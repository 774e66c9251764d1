package volume

import (
	"bytes"
	"encoding/binary"
	"math"
	"slices"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm"
	"github.com/hawserfs/hawser/cluster/fsm/codec"
)

// The parent index leads from a file that is not a directory to the directories that name it.
// Only exports of subdirectories and the access log need it, so a volume has none until its first IndexParents. From
// then on, every change of an entry updates it, while further commands add the older entries.
//
// It has these keys under prefixParent:
//
//	0                 the first entry that is not indexed yet; empty if there is none
//	0 MaxUint64       exists while the index keeps no ancestors
//	ino dir cookie    an entry
//	ino MaxUint64     the ancestors of the last entry that a regular or hidden file has lost, innermost first
//
// The ancestors locate a file that is open but unlinked, also if its directory is removed too. They are
// two of the three writes that the index adds to a removal, and the access log does not need them.

// These limits must not change: logs replay with them.
const (
	indexStep   = 2048 // entries that one IndexParents adds
	maxRecorded = 64   // ancestors that are kept for an unlinked file
)

// MaxParents is how many of a file's names View.Parents considers.
const MaxParents = 64

var (
	parentCursorKey = appendParentBound(nil, 0)
	namesOnlyKey    = ancestorsKey(0)
)

// IndexParents takes one bounded step in building the parent index, until View.ParentsIndexed.
// Any node may propose it, any number of times.
type IndexParents struct {
	// NamesOnly builds only what View.NamesIndexed needs. It never reduces an index that has begun
	// without it.
	NamesOnly bool
}

// Done reports whether a volume has the index that c builds.
func (c IndexParents) Done(v View) bool {
	if c.NamesOnly {
		return v.NamesIndexed()
	}
	return v.ParentsIndexed()
}

// Kind returns KindIndexParents.
func (IndexParents) Kind() fsm.Kind { return KindIndexParents }

// AppendTo appends the command's encoding to dst.
func (c IndexParents) AppendTo(dst []byte) []byte {
	if c.NamesOnly {
		return codec.AppendBool(dst, true)
	}
	return dst
}

func (c *IndexParents) decode(d *codec.Dec) { c.NamesOnly = d.Len() > 0 && d.Bool() }

func appendParentBound(dst []byte, ino cluster.Ino) []byte {
	return codec.AppendUint64(append(dst, prefixParent), uint64(ino))
}

func parentKey(ino, dir cluster.Ino, cookie uint64) []byte {
	return codec.AppendUint64(codec.AppendUint64(appendParentBound(nil, ino), uint64(dir)), cookie)
}

func ancestorsKey(ino cluster.Ino) []byte {
	return codec.AppendUint64(appendParentBound(nil, ino), math.MaxUint64)
}

func indexesParents(r fsm.Reader) bool {
	_, ok := r.Get(nil, parentCursorKey)
	return ok
}

func hasNamesOnly(r fsm.Reader) bool {
	_, ok := r.Get(nil, namesOnlyKey)
	return ok
}

func applyIndexParents(tx *fsm.Tx, _ *fsm.Envelope, c *IndexParents, dst []byte) ([]byte, cluster.Errno) {
	cursor, begun := tx.Get(nil, parentCursorKey)
	switch {
	case c.NamesOnly && !begun:
		tx.Set(namesOnlyKey, nil)
	case !c.NamesOnly && hasNamesOnly(tx):
		tx.Delete(namesOnlyKey)
	}
	if !begun {
		cursor = []byte{prefixDirent}
	} else if len(cursor) == 0 {
		return dst, cluster.OK
	}
	var resume []byte
	visited := 0
	tx.Ascend(cursor, []byte{prefixDirent + 1}, func(key, val []byte) bool {
		if visited++; visited > indexStep {
			resume = bytes.Clone(key)
			return false
		}
		dir, cookie, _ := parseDirentKey(key)
		if h := mustSlot(dir, cookie, val); h.ino != 0 && h.typ != cluster.TypeDirectory {
			tx.Set(parentKey(h.ino, dir, cookie), nil)
		}
		return true
	})
	tx.Set(parentCursorKey, resume)
	return dst, cluster.OK
}

// indexEntry precedes a change of the entry at e.Cookie to e. An Ino of 0 removes it.
func indexEntry(tx *fsm.Tx, dir cluster.Ino, e *Dirent) {
	if tx.IsTrial() || !indexesParents(tx) { // the index refuses nothing
		return
	}
	if old, _ := getSlot(tx, dir, e.Cookie); old.Ino != 0 && old.Ino != e.Ino && old.Type != cluster.TypeDirectory {
		tx.Delete(parentKey(old.Ino, dir, e.Cookie))
		if (old.Type == cluster.TypeRegular || hasAside(tx, old.Ino)) && !hasNamesOnly(tx) {
			ancestors, removed := formerAncestors(tx, dir, old.Ino)
			if !removed {
				ancestors = appendAncestors(nil, tx, dir)
			}
			tx.Set(ancestorsKey(old.Ino), ancestors)
		}
	}
	if e.Ino != 0 && e.Type != cluster.TypeDirectory {
		tx.Set(parentKey(e.Ino, dir, e.Cookie), nil)
	}
}

// appendAncestors appends dir and the directories above it, except for the root.
func appendAncestors(dst []byte, r fsm.Reader, dir cluster.Ino) []byte {
	for i := 0; i < maxRecorded && dir > cluster.RootIno; i++ {
		dst = codec.AppendUvarint(dst, uint64(dir))
		n, _ := loadInode(r, dir)
		dir = n.Parent
	}
	return dst
}

// unindexInode follows the deletion of an inode. Any type can have ancestors, because a mirror
// may have reused the number of a regular file.
func unindexInode(tx *fsm.Tx, n *inode) {
	if indexesParents(tx) && !hasNamesOnly(tx) {
		tx.Delete(ancestorsKey(n.Ino))
	}
}

// ParentsIndexed reports whether the parent index is complete, and keeps ancestors.
func (v View) ParentsIndexed() bool { return v.NamesIndexed() && !hasNamesOnly(v.Reader) }

// NamesIndexed reports whether the parent index has every entry.
func (v View) NamesIndexed() bool {
	cursor, begun := v.Get(nil, parentCursorKey)
	return begun && len(cursor) == 0
}

// Parents returns the directories that name a file which is not a directory, if ParentsIndexed.
// For an unlinked file, it returns the nearest directory above its last name that still exists,
// unless that is the root. A name in the trash counts as being where it was removed from.
func (v View) Parents(ino cluster.Ino) (dirs []cluster.Ino) {
	var ancestors []byte
	v.Ascend(appendParentBound(nil, ino), appendParentBound(nil, ino+1), func(key, val []byte) bool {
		if dir := binary.BigEndian.Uint64(key[1+8:]); dir != math.MaxUint64 {
			dirs = append(dirs, cluster.Ino(dir))
		} else if len(dirs) == 0 {
			ancestors = bytes.Clone(val)
		}
		return len(dirs) < MaxParents
	})
	if dir := firstExisting(v.Reader, ancestors); dir != 0 {
		dirs = append(dirs, dir)
	}
	for i, dir := range dirs {
		dirs[i] = formerParent(v.Reader, dir, ino)
	}
	return slices.Compact(dirs)
}

// firstExisting returns the innermost directory of a result of appendAncestors that still exists, or 0.
func firstExisting(r fsm.Reader, ancestors []byte) cluster.Ino {
	for d := codec.NewDec(ancestors); d.Len() > 0 && d.Err() == nil; {
		if dir, ok := loadInode(r, cluster.Ino(d.Uvarint())); ok {
			return dir.Ino
		}
	}
	return 0
}

// checkParents verifies that the parent index has no surplus key and, if it is complete, lacks none.
func (c *checker) checkParents() {
	namesOnly := hasNamesOnly(c.Reader)
	c.each(prefixParent, func(key, _ []byte) {
		d := codec.NewDec(key[1:])
		ino, dir, cookie := cluster.Ino(d.Uint64()), cluster.Ino(d.Uint64()), d.Uint64()
		var valid bool
		if bytes.Equal(key, ancestorsKey(ino)) {
			_, valid = c.inode(ino)
			valid = valid && !namesOnly
		} else if val, ok := c.Get(nil, appendDirentKey(nil, dir, cookie)); ok && d.Done() == nil {
			h, _ := decodeSlot(val)
			valid = h.ino == ino
		}
		if !valid && !bytes.Equal(key, parentCursorKey) && !bytes.Equal(key, namesOnlyKey) {
			c.inodef(ino, "has the surplus key %x in the parent index", key)
		}
	})
	if !(View{Reader: c.Reader}).NamesIndexed() {
		return
	}
	c.each(prefixDirent, func(key, val []byte) {
		dir, cookie, _ := parseDirentKey(key)
		if h, err := decodeSlot(val); err == nil && h.ino != 0 && h.typ != cluster.TypeDirectory {
			if _, ok := c.Get(nil, parentKey(h.ino, dir, cookie)); !ok {
				c.inodef(h.ino, "has a name in directory %d that the parent index lacks", dir)
			}
		}
	})
}
