package volume

import (
	"maps"
	"slices"
	"strings"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm"
	"github.com/hawserfs/hawser/cluster/fsm/codec"
)

// A junction places another volume on an empty directory of this one. Group 0 records it with its
// path, because the nodes of the other volume apply this volume's exports without having its
// metadata. A pin here keeps that record true: the directory stays empty, and neither it nor any
// of its ancestors can be renamed or removed. insertDirent and deleteDirent enforce that for every
// command, with EPERM. EXDEV would make mv(1) copy the other volume and then empty it.
//
// The keys under prefixJunction are:
//
//	0 id     a pin
//	1 ino    how many pins are on a directory, and how many are on or below it

// The second bytes of the keys.
const (
	junctionPins   = 0
	junctionCounts = 1
)

// The limits of a junction's path in its volume. They must not change: logs replay with them.
const (
	MaxJunctionPath  = 1024 // bytes
	MaxJunctionDepth = 64   // names
)

// A Junction is the pin of a junction.
type Junction struct {
	ID     uint64 // of its record in group 0
	Target cluster.VolumeID
	Path   string        // in this volume, such as "/a/b"
	Dirs   []cluster.Ino // one for each name in Path
}

// PinJunction pins a directory and its ancestors. It does nothing if the ID is pinned. It fails
// with ECONFLICT unless Path leads through Dirs, with ENOTEMPTY if the last of them has entries,
// and with EROFS in a sealed tree or a mirror.
//
// Clients can keep showing a junction that was removed from a sealed tree until the tree is unsealed. If the
// directory under a junction has a quota, lifecycle rule or migration, that takes effect again when the junction
// is removed. A rollback is refused if its snapshot has something else at a junction's path.
type PinJunction struct{ Junction }

// Kind returns KindPinJunction.
func (PinJunction) Kind() fsm.Kind { return KindPinJunction }

// AppendTo appends the command's encoding to dst.
func (c PinJunction) AppendTo(dst []byte) []byte {
	dst = codec.AppendString(appendUvarints(dst, c.ID, uint64(c.Target)), c.Path)
	dst = codec.AppendUvarint(dst, uint64(len(c.Dirs)))
	for _, dir := range c.Dirs {
		dst = codec.AppendUvarint(dst, uint64(dir))
	}
	return dst
}

func (c *PinJunction) decode(d *codec.Dec) {
	c.ID, c.Target, c.Path = d.Uvarint(), cluster.VolumeID(d.Uvarint32()), d.String(MaxJunctionPath)
	n := d.Count(1)
	if n == 0 || n > MaxJunctionDepth {
		d.Fail()
		return
	}
	for range n {
		c.Dirs = append(c.Dirs, cluster.Ino(d.Uvarint()))
	}
}

// UnpinJunction removes a pin, if it exists. It never fails.
type UnpinJunction struct{ ID uint64 }

// Kind returns KindUnpinJunction.
func (UnpinJunction) Kind() fsm.Kind { return KindUnpinJunction }

// AppendTo appends the command's encoding to dst.
func (c UnpinJunction) AppendTo(dst []byte) []byte { return codec.AppendUvarint(dst, c.ID) }

func (c *UnpinJunction) decode(d *codec.Dec) { c.ID = d.Uvarint() }

func junctionKey(kind byte, id uint64) []byte {
	return codec.AppendUint64([]byte{prefixJunction, kind}, id)
}

func applyPinJunction(tx *fsm.Tx, _ *fsm.Envelope, c *PinJunction, dst []byte) ([]byte, cluster.Errno) {
	v, key := View{Reader: tx}, junctionKey(junctionPins, c.ID)
	if _, pinned := tx.Get(nil, key); pinned {
		return dst, cluster.OK
	}
	if !c.leadsThroughDirs(v) {
		return dst, cluster.ECONFLICT
	}
	dir, _ := loadInode(tx, c.Dirs[len(c.Dirs)-1])
	switch {
	case dir.Entries > 0:
		return dst, cluster.ENOTEMPTY
	case v.Immutable(dir.Ino):
		return dst, cluster.EROFS
	}
	tx.Set(key, c.AppendTo(nil))
	c.count(tx, 1)
	touchDir(tx, dir.Parent)
	return dst, cluster.OK
}

func applyUnpinJunction(tx *fsm.Tx, _ *fsm.Envelope, c *UnpinJunction, dst []byte) ([]byte, cluster.Errno) {
	key := junctionKey(junctionPins, c.ID)
	val, pinned := tx.Get(nil, key)
	if !pinned {
		return dst, cluster.OK
	}
	j := mustJunction(val)
	tx.Delete(key)
	j.count(tx, -1)
	if dir, _ := loadInode(tx, j.Dirs[len(j.Dirs)-1]); !(View{Reader: tx}).Immutable(dir.Parent) {
		touchDir(tx, dir.Parent)
	}
	return dst, cluster.OK
}

// touchDir changes the change attribute of a directory, so that clients look its names up again.
func touchDir(tx *fsm.Tx, ino cluster.Ino) {
	dir, _ := loadInode(tx, ino)
	dir.touch(tx)
	storeInode(tx, &dir)
}

func parseJunction(val []byte) (Junction, bool) {
	var c PinJunction
	d := codec.NewDec(val)
	c.decode(&d)
	return c.Junction, d.Done() == nil
}

func mustJunction(val []byte) Junction {
	j, ok := parseJunction(val)
	if !ok {
		damaged("junction", j.ID)
	}
	return j
}

func (j *Junction) leadsThroughDirs(v View) bool {
	names, dir := strings.Split(j.Path, "/"), cluster.RootIno
	if names[0] != "" || len(names) != 1+len(j.Dirs) {
		return false
	}
	for i, name := range names[1:] {
		e, ok := v.Lookup(dir, name)
		if dir = e.Ino; !ok || e.Type != cluster.TypeDirectory || dir != j.Dirs[i] {
			return false
		}
	}
	return true
}

// A pinCount counts the pins on a directory, and those on or below it.
type pinCount struct{ on, within uint64 }

func loadPinCount(r fsm.Reader, dir cluster.Ino) pinCount {
	s := scratches.Get().(*scratch)
	defer scratches.Put(s)
	val, _ := r.Get(s.val[:0], codec.AppendUint64(append(s.key[:0], prefixJunction, junctionCounts), uint64(dir)))
	d := codec.NewDec(val)
	return pinCount{on: d.Uvarint(), within: d.Uvarint()}
}

// count adds delta to the counts of the junction's directory and its ancestors.
func (j *Junction) count(tx *fsm.Tx, delta int64) {
	for i, dir := range slices.Concat([]cluster.Ino{cluster.RootIno}, j.Dirs) {
		n := loadPinCount(tx, dir)
		if i == len(j.Dirs) {
			n.on = addClamped(n.on, delta)
		}
		key := junctionKey(junctionCounts, uint64(dir))
		if n.within = addClamped(n.within, delta); n.within == 0 {
			tx.Delete(key)
		} else {
			tx.Set(key, appendUvarints(nil, n.on, n.within))
		}
	}
}

// refuseInJunction fails a command that adds an entry to a junction's directory.
func refuseInJunction(tx *fsm.Tx, dir cluster.Ino) {
	if (View{Reader: tx}).IsJunction(dir) {
		tx.Refuse(cluster.EPERM)
	}
}

// refusePinned fails a command that deletes or replaces an entry on the path of a junction.
func refusePinned(tx *fsm.Tx, e *Dirent) {
	if e.Type == cluster.TypeDirectory && (View{Reader: tx}).ContainsJunction(e.Ino) {
		tx.Refuse(cluster.EPERM)
	}
}

// pinsOf returns the count of a directory. Most volumes have no junction, and then only the
// root's count is read, which stays in the record cache.
func (v View) pinsOf(dir cluster.Ino) pinCount {
	if loadPinCount(v.Reader, cluster.RootIno).within == 0 {
		return pinCount{}
	}
	return loadPinCount(v.Reader, dir)
}

// IsJunction reports whether another volume is placed on a directory.
func (v View) IsJunction(dir cluster.Ino) bool { return v.pinsOf(dir).on > 0 }

// ContainsJunction reports whether a directory is a junction or an ancestor of one. It can then
// be neither renamed nor removed.
func (v View) ContainsJunction(dir cluster.Ino) bool { return v.pinsOf(dir).within > 0 }

// Junctions returns the pins by ID.
func (v View) Junctions() (all []Junction) {
	v.Ascend([]byte{prefixJunction, junctionPins}, []byte{prefixJunction, junctionCounts}, func(_, val []byte) bool {
		all = append(all, mustJunction(val))
		return true
	})
	return all
}

// checkJunctions verifies that each pin has its path and an empty directory, and recounts the pins.
func (c *checker) checkJunctions() {
	v := View{Reader: c.Reader}
	stored, counted := map[cluster.Ino]pinCount{}, map[cluster.Ino]pinCount{}
	c.each(prefixJunction, func(key, val []byte) {
		d := codec.NewDec(key[1:])
		kind, id := d.Uint8(), d.Uint64()
		if kind == junctionCounts && d.Done() == nil {
			stored[cluster.Ino(id)] = loadPinCount(c.Reader, cluster.Ino(id))
			return
		}
		j, ok := parseJunction(val)
		if !ok || !slices.Equal(key, junctionKey(junctionPins, j.ID)) {
			c.inodef(0, "the junction record %x is unknown or damaged", key)
			return
		}
		last := j.Dirs[len(j.Dirs)-1]
		if dir, ok := c.inode(last); !ok || dir.Entries > 0 || !j.leadsThroughDirs(v) {
			c.inodef(last, "is a junction, but not an empty directory at %q", j.Path)
		}
		for _, dir := range append(j.Dirs, cluster.RootIno) {
			n := counted[dir]
			if n.within++; dir == last {
				n.on++
			}
			counted[dir] = n
		}
	})
	if !maps.Equal(stored, counted) {
		c.inodef(0, "the directories' counts of junctions are %v, but should be %v", stored, counted)
	}
}
