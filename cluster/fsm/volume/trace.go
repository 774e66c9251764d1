package volume

import (
	"encoding/binary"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm"
	"github.com/hawserfs/hawser/cluster/fsm/codec"
)

// Users take access to a file away by its name, but editors replace the inode of that name, and a file's
// handle leads to no directory. A trace therefore records where a regular file that a snapshot contains
// has gone. The trace lasts as long as the history has a version of the inode.
//
// Once a file is removed, the regular file that takes its name is its successor. An index leads from such
// a vacated name to the traces, so that they follow each successor that is renamed.

// FeatureTraces is the feature of BeginTraces and of Format.Traces.
var FeatureTraces = fsm.Feature{Name: "traces of the files in snapshots", Level: cluster.Level11}

// maxFollowers bounds the traces that follow one rename. Each snapshot can have another file of
// a name. It must not change: logs replay with it.
const maxFollowers = MaxSnapshots

var tracingKey = []byte{prefixSnapshot, 'f'}

// BeginTraces makes all later commands keep traces, in a volume that was formatted without them.
// Any node may propose it, any number of times.
type BeginTraces struct{}

// Kind returns KindBeginTraces.
func (BeginTraces) Kind() fsm.Kind { return KindBeginTraces }

// AppendTo appends the command's encoding to dst.
func (BeginTraces) AppendTo(dst []byte) []byte { return dst }

func (*BeginTraces) decode(*codec.Dec) {}

func applyBeginTraces(tx *fsm.Tx, _ *fsm.Envelope, _ *BeginTraces, dst []byte) ([]byte, cluster.Errno) {
	tx.Set(tracingKey, nil)
	return dst, cluster.OK
}

// Tracing reports whether the volume keeps traces.
func (v View) Tracing() bool {
	_, ok := v.Get(nil, tracingKey)
	return ok
}

// A fileName is a name in a directory.
type fileName struct {
	dir  cluster.Ino
	name string
}

// A fate is the state of a trace.
type fate byte

const (
	fateNamed   fate = iota // the file has a name
	fateRemoved             // the file has lost its last name, and both names of the trace are in the index
	fateLost                // a successor has lost that name too, and lives on under an unknown one
)

type trace struct {
	ino      cluster.Ino
	snapshot SnapshotID // the newest one when the file lost its first name
	fate     fate
	// An editor can rename a file before it removes the file, so the successor can have either name.
	// The first name is zero while the file has only gained names.
	first, last fileName
}

func traceKey(ino cluster.Ino) []byte {
	return codec.AppendUint64([]byte{prefixSnapshot, snapshotTraces}, uint64(ino))
}

// vacatedPrefix begins the keys of a name in the index. Names contain no NUL.
func vacatedPrefix(f fileName) []byte {
	key := codec.AppendUint64([]byte{prefixSnapshot, snapshotVacated}, uint64(f.dir))
	return append(append(key, f.name...), 0)
}

// indexKeys returns the keys that t has in the index of vacated names.
func (t *trace) indexKeys() (keys [][]byte) {
	if t.fate != fateRemoved {
		return nil
	}
	keys = append(keys, codec.AppendUint64(vacatedPrefix(t.last), uint64(t.ino)))
	if t.first != t.last {
		keys = append(keys, codec.AppendUint64(vacatedPrefix(t.first), uint64(t.ino)))
	}
	return keys
}

func parseTrace(val []byte) (t trace, ok bool) {
	d := codec.NewDec(val)
	t.snapshot = SnapshotID(d.Uvarint32())
	t.fate = fate(d.Uint8())
	t.first = fileName{cluster.Ino(d.Uvarint()), d.String(maxString)}
	t.last = fileName{cluster.Ino(d.Uvarint()), d.String(maxString)}
	return t, d.Done() == nil && t.fate <= fateLost
}

func loadTrace(r fsm.Reader, ino cluster.Ino) (t trace, ok bool) {
	val, ok := r.Get(nil, traceKey(ino))
	if ok {
		t = mustParse(parseTrace, val)
	}
	t.ino = ino
	return t, ok
}

// replace stores next in the place of t.
func (t *trace) replace(tx *fsm.Tx, next trace) {
	if next == *t {
		return
	}
	t.unindex(tx)
	for _, key := range next.indexKeys() {
		tx.Set(key, nil)
	}
	val := append(codec.AppendUvarint(nil, uint64(next.snapshot)), byte(next.fate))
	for _, f := range []fileName{next.first, next.last} {
		val = codec.AppendString(codec.AppendUvarint(val, uint64(f.dir)), f.name)
	}
	tx.Set(traceKey(t.ino), val)
}

func (t *trace) unindex(tx *fsm.Tx) {
	for _, key := range t.indexKeys() {
		tx.Delete(key)
	}
}

// successor returns the regular file that has one of t's names, and that name.
func (t *trace) successor(v View) (cluster.Ino, fileName) {
	for _, f := range []fileName{t.last, t.first} {
		if e, ok := v.Lookup(f.dir, f.name); ok && e.Type == cluster.TypeRegular {
			return e.Ino, f
		}
	}
	return 0, fileName{}
}

func (v View) isNameOf(f fileName, ino cluster.Ino) bool {
	if f.dir == 0 {
		return false
	}
	e, ok := v.Lookup(f.dir, f.name)
	return ok && e.Ino == ino
}

// isTraced reports whether a change to the names of n concerns any trace.
func isTraced(tx *fsm.Tx, n *inode) bool {
	return n.Type == cluster.TypeRegular && newestHorizon(tx).id != 0 && View{Reader: tx}.Tracing()
}

// traceMove precedes a change that moves n between two names, and that stores n. A nil directory, or one
// in the trash, means that the file only gains or only loses a name.
func traceMove(tx *fsm.Tx, n *inode, fromDir *inode, fromName string, toDir *inode, toName string) {
	if !isTraced(tx, n) {
		return
	}
	nameIn := func(dir *inode, name string) fileName {
		if dir == nil || (View{Reader: tx}).Removed(&dir.Attr) {
			return fileName{}
		}
		return fileName{dir.Ino, name}
	}
	from, to := nameIn(fromDir, fromName), nameIn(toDir, toName)
	if from == to {
		return
	}
	if from.dir != 0 && (to.dir != 0 || n.Nlink > 1) {
		followSuccessor(tx, from, to)
	}
	traceFile(tx, n, from, to)
}

// traceFile updates n's own trace, if a snapshot contains n. One of the names can be zero.
func traceFile(tx *fsm.Tx, n *inode, from, to fileName) {
	newest := newestHorizon(tx)
	if n.Ino >= newest.nextIno {
		return
	}
	old, _ := loadTrace(tx, n.Ino)
	t := old
	if t.snapshot < newest.id || t.first.dir == 0 {
		t.snapshot, t.first = newest.id, from
	}
	switch {
	case t.last != from && View{Reader: tx}.isNameOf(t.last, n.Ino):
		// The trace stays with another of the file's names, which may outlast this one.
	case to.dir != 0:
		t.fate, t.last = fateNamed, to
	case n.Nlink > 1:
		t.fate, t.last = fateNamed, from
	default:
		t.fate, t.last = fateRemoved, from
	}
	old.replace(tx, t)
}

// followSuccessor updates the traces whose successor has the name from. A zero to means that the successor
// keeps only its other names.
func followSuccessor(tx *fsm.Tx, from, to fileName) {
	var followers []cluster.Ino
	prefix := vacatedPrefix(from)
	tx.Ascend(prefix, codec.AppendUpper(nil, prefix), func(key, _ []byte) bool {
		followers = append(followers, cluster.Ino(binary.BigEndian.Uint64(key[len(prefix):])))
		return len(followers) < maxFollowers
	})
	for _, ino := range followers {
		old, _ := loadTrace(tx, ino)
		t := old
		switch _, name := t.successor(View{Reader: tx}); {
		case name != from:
		case to.dir == 0:
			t.fate = fateLost
		default:
			t.first, t.last = from, to
		}
		old.replace(tx, t)
	}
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
	if t, ok := loadTrace(tx, ino); ok && !(View{Reader: tx}).hasOldVersions(ino) {
		t.unindex(tx)
		tx.Delete(traceKey(ino))
	}
}

// Whereabouts is what has become of a file since a snapshot.
type Whereabouts struct {
	// Dir is the directory to which the file or its successor has moved, or in which it was removed, or 0.
	Dir cluster.Ino
	// Successor is the regular file that has taken the file's name, or zero.
	Successor cluster.Attr
	// Lost means that a successor may exist under an unknown name.
	Lost bool
}

// Whereabouts tells what has become of a file since a snapshot.
func (v View) Whereabouts(ino cluster.Ino) Whereabouts {
	t, ok := loadTrace(v.Reader, ino)
	if !ok {
		return Whereabouts{}
	}
	n, _ := v.Inode(ino)
	if _, inTrash := v.Removal(ino); inTrash {
		n.Nlink--
	}
	if t.fate == fateNamed && n.Nlink > 0 {
		if n.Nlink > 1 || !v.isNameOf(t.last, ino) { // the file has a name that the trace lacks
			return Whereabouts{}
		}
		return Whereabouts{Dir: t.last.dir}
	}
	w := Whereabouts{Dir: t.last.dir, Lost: t.fate == fateLost}
	if successor, _ := t.successor(v); successor != 0 {
		w.Successor, _ = v.Inode(successor)
	}
	return w
}

func (c *checker) checkTraces() {
	surplus := 0 // keys in the index that no trace explains
	eachSnapshotKey(c.Reader, snapshotVacated, func(_, _ []byte) { surplus++ })
	eachSnapshotKey(c.Reader, snapshotTraces, func(key, val []byte) {
		d := codec.NewDec(key[2:])
		t, ok := parseTrace(val)
		t.ino = cluster.Ino(d.Uint64())
		if !ok || !(View{Reader: c.Reader}).hasOldVersions(t.ino) {
			c.snapshotf("trace %x is corrupt, or its file is in no snapshot", key)
		}
		for _, indexKey := range t.indexKeys() {
			if _, ok := c.Get(nil, indexKey); ok {
				surplus--
			} else {
				c.snapshotf("trace %x is missing from the index of vacated names", key)
			}
		}
	})
	if surplus > 0 {
		c.snapshotf("the index of vacated names has %d surplus keys", surplus)
	}
}
