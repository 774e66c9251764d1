package volume

import (
	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm"
	"github.com/hawserfs/hawser/cluster/fsm/codec"
)

// Users take access to a file away by its name, but editors replace the inode of that name, and a file's
// handle leads to no directory. A trace therefore records where a regular file that a snapshot contains
// has gone. The trace lasts as long as the history has a version of the inode.

// FeatureTraces is the feature of the field Traced of Rename, Remove, RemoveTree and UndoRemoval.
var FeatureTraces = fsm.Feature{Name: "traces of the files in snapshots", Level: cluster.Level11}

// A fileName is a name in a directory.
type fileName struct {
	dir  cluster.Ino
	name string
}

type trace struct {
	snapshot SnapshotID // the newest one when the file lost its first name
	// An editor can rename a file before it removes the file, so the successor can have either name.
	first, last fileName
}

func traceKey(ino cluster.Ino) []byte {
	return codec.AppendUint64([]byte{prefixSnapshot, snapshotTraces}, uint64(ino))
}

func parseTrace(val []byte) (t trace, ok bool) {
	d := codec.NewDec(val)
	t.snapshot = SnapshotID(d.Uvarint32())
	t.first = fileName{cluster.Ino(d.Uvarint()), d.String(maxString)}
	t.last = fileName{cluster.Ino(d.Uvarint()), d.String(maxString)}
	return t, d.Done() == nil
}

func loadTrace(r fsm.Reader, ino cluster.Ino) (trace, bool) {
	val, ok := r.Get(nil, traceKey(ino))
	if !ok {
		return trace{}, false
	}
	return mustParse(parseTrace, val), true
}

// traceFile records that the current command moves n between two names. They are equal for a removal.
func traceFile(tx *fsm.Tx, n *inode, from, to fileName) {
	newest := newestHorizon(tx)
	if n.Type != cluster.TypeRegular || n.Ino >= newest.nextIno {
		return
	}
	if t, ok := loadTrace(tx, n.Ino); ok && t.snapshot >= newest.id {
		from = t.first
	}
	val := codec.AppendUvarint(nil, uint64(newest.id))
	for _, f := range []fileName{from, to} {
		val = codec.AppendString(codec.AppendUvarint(val, uint64(f.dir)), f.name)
	}
	tx.Set(traceKey(n.Ino), val)
}

func (v View) hasOldVersions(ino cluster.Ino) (has bool) {
	ascendHistory(v.Reader, appendInodeKey(nil, ino), appendInodeKey(nil, ino+1), func([]byte, SnapshotID, []byte) bool {
		has = true
		return false
	})
	return has
}

// sweepTrace follows the deletion of an old version of an inode.
func sweepTrace(tx *fsm.Tx, ino cluster.Ino) {
	if _, ok := loadTrace(tx, ino); ok && !(View{Reader: tx}).hasOldVersions(ino) {
		tx.Delete(traceKey(ino))
	}
}

// Whereabouts tells what has become of a file since a snapshot. It returns the directory to which the file has
// moved, or in which it was removed, and the regular file that has taken its name. Each is zero if there is none.
func (v View) Whereabouts(ino cluster.Ino) (dir cluster.Ino, successor cluster.Attr) {
	t, ok := loadTrace(v.Reader, ino)
	if !ok {
		return 0, cluster.Attr{}
	}
	n, _ := v.Inode(ino)
	if _, inTrash := v.Removal(ino); inTrash {
		n.Nlink--
	}
	if n.Nlink > 0 {
		// The file can have further names, and jobs move files without a trace.
		if e, _ := v.Lookup(t.last.dir, t.last.name); e.Ino != ino || n.Nlink > 1 {
			return 0, cluster.Attr{}
		}
		return t.last.dir, cluster.Attr{}
	}
	for _, f := range []fileName{t.last, t.first} {
		if e, ok := v.Lookup(f.dir, f.name); ok && e.Type == cluster.TypeRegular {
			successor, _ = v.Inode(e.Ino)
			break
		}
	}
	return t.last.dir, successor
}

func (c *checker) checkTraces() {
	eachSnapshotKey(c.Reader, snapshotTraces, func(key, val []byte) {
		d := codec.NewDec(key[2:])
		ino := cluster.Ino(d.Uint64())
		if _, ok := parseTrace(val); !ok || !(View{Reader: c.Reader}).hasOldVersions(ino) {
			c.snapshotf("trace %x is corrupt, or its file is in no snapshot", key)
		}
	})
}
