package volume

import (
	"encoding/binary"
	"slices"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm"
	"github.com/hawserfs/hawser/cluster/fsm/codec"
)

// Nothing reads traces. Release 0.8 has derived the rights to old versions from them, so the commands of its logs
// write them, until BeginTraces.Drop. Replicas compare their states, so those effects must not change.
//
// A trace records where a regular file that a snapshot contains has gone. It lasts as long as the history has a
// version of the inode.
// Once a file is removed, the regular file that takes its name is its successor. An index leads from
// the names to the traces, so that they follow each successor that is renamed.

// maxFollowers bounds the traces that follow one rename. Each snapshot can have another file of
// a name. It must not change: logs replay with it.
const maxFollowers = MaxSnapshots

// tracingKey has an empty value while commands write traces, and tracesEnding while they are being deleted.
var tracingKey = []byte{prefixSnapshot, 'f'}

const tracesEnding = 1

// A fileName is a name in a directory.
type fileName struct {
	dir  cluster.Ino
	name string
}

// A fate is the state of a trace.
type fate byte

const (
	fateNamed   fate = iota // the file has a name
	fateRemoved             // the file has lost its last name
	fateLost                // a successor has lost that name too, and lives on under an unknown one; the index omits the trace
)

type trace struct {
	ino  cluster.Ino
	fate fate
	// names holds the latest names of the file and its successors, newest first, and then zeros. An editor can
	// rename a file before it removes the file, so the successor can have any of them.
	names [3]fileName
}

// note puts f at the index at, unless f is zero or has a lower index. To make room it drops the oldest name
// that no file has, or else the oldest.
func (t *trace) note(v View, f fileName, at int) {
	if f.dir == 0 || slices.Contains(t.names[:at], f) {
		return
	}
	drop := slices.Index(t.names[:], f)
	for i := len(t.names) - 1; drop < 0 && i >= 0; i-- {
		if v.fileAt(t.names[i]) == 0 {
			drop = i
		}
	}
	if drop < 0 {
		drop = len(t.names) - 1
	}
	if drop < at {
		at--
	}
	kept := slices.Delete(slices.Clone(t.names[:]), drop, drop+1)
	copy(t.names[:], slices.Insert(kept, at, f))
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
	for _, f := range t.names {
		if t.fate != fateLost && f.dir != 0 {
			keys = append(keys, codec.AppendUint64(vacatedPrefix(f), uint64(t.ino)))
		}
	}
	return keys
}

func parseTrace(val []byte) (t trace, ok bool) {
	d := codec.NewDec(val)
	t.fate = fate(d.Uint8())
	for i := range t.names {
		t.names[i] = fileName{cluster.Ino(d.Uvarint()), d.String(maxString)}
	}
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
	val := []byte{byte(next.fate)}
	for _, f := range next.names {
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
	for _, f := range t.names {
		if ino := v.fileAt(f); ino != 0 {
			return ino, f
		}
	}
	return 0, fileName{}
}

// fileAt returns the regular file that has the name f, or 0.
func (v View) fileAt(f fileName) cluster.Ino {
	if f.dir == 0 {
		return 0
	}
	if e, ok := v.Lookup(f.dir, f.name); ok && e.Type == cluster.TypeRegular {
		return e.Ino
	}
	return 0
}

// isTraced reports whether a change to the names of n concerns any trace.
func isTraced(tx *fsm.Tx, n *inode) bool {
	if n.Type != cluster.TypeRegular || newestHorizon(tx).id == 0 {
		return false
	}
	val, ok := tx.Get(nil, tracingKey)
	return ok && len(val) == 0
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
	v, newest := View{Reader: tx}, newestHorizon(tx)
	if n.Ino >= newest.nextIno {
		return
	}
	if n.birth >= newest.id && !v.hasOldVersions(n.Ino) { // a mirror has got the file after its snapshots
		return
	}
	old, _ := loadTrace(tx, n.Ino)
	t := old
	t.note(v, from, 0)
	t.note(v, to, 0)
	t.fate = fateRemoved
	if to.dir != 0 || n.Nlink > 1 {
		t.fate = fateNamed
	}
	old.replace(tx, t)
}

// followSuccessor updates the traces that have the name from, whose file is moving. A zero to means that
// the file keeps only its other names.
func followSuccessor(tx *fsm.Tx, from, to fileName) {
	v := View{Reader: tx}
	var followers []cluster.Ino
	prefix := vacatedPrefix(from)
	tx.Ascend(prefix, codec.AppendUpper(nil, prefix), func(key, _ []byte) bool {
		followers = append(followers, cluster.Ino(binary.BigEndian.Uint64(key[len(prefix):])))
		return len(followers) < maxFollowers
	})
	for _, ino := range followers {
		old, _ := loadTrace(tx, ino)
		t := old
		switch _, name := t.successor(v); {
		case name != from: // the moved file becomes the successor once a backup copy is removed
			t.note(v, to, slices.Index(t.names[:], from))
		case to.dir != 0:
			t.note(v, from, 0)
			t.note(v, to, 0)
		case t.fate == fateRemoved:
			t.fate = fateLost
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
