package volume

import (
	"encoding/binary"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm"
	"github.com/hawserfs/hawser/cluster/fsm/codec"
)

// The second bytes of the keys under prefixSnapshot.
const (
	snapshotDeaths   = 'd' // death key: an index of the history
	snapshotPins     = 'k' // directory, writer: the snapshots that its rollback keeps
	snapshotLinks    = 'l' // restore ino: the copy of a file with hard links
	snapshotNames    = 'n' // name: the key of a readable snapshot
	snapshotRestores = 'r' // id
	snapshotRecords  = 's' // id
	snapshotTraces   = 't' // ino: see replay_trace.go
	snapshotVacated  = 'v' // directory, name, ino: an index of the traces
)

var (
	snapshotHeadKey     = []byte{prefixSnapshot, 'h'}
	snapshotScheduleKey = []byte{prefixSnapshot, 'p'}
	snapshotSpaceKey    = []byte{prefixSnapshot, 'u'}
)

func snapshotKey(id SnapshotID) []byte {
	return codec.AppendUint32([]byte{prefixSnapshot, snapshotRecords}, uint32(id))
}

func snapshotNameKey(name string) []byte {
	return append([]byte{prefixSnapshot, snapshotNames}, name...)
}

// eachSnapshotKey calls fn for the records of one kind under prefixSnapshot.
func eachSnapshotKey(r fsm.Reader, kind byte, fn func(key, val []byte)) {
	r.Ascend([]byte{prefixSnapshot, kind}, []byte{prefixSnapshot, kind + 1}, func(key, val []byte) bool {
		fn(key, val)
		return true
	})
}

// A snapshotHead summarizes the snapshots. Every write reads it.
type snapshotHead struct {
	newest horizon    // of the newest readable snapshot
	lastID SnapshotID // the last one given out
	index  uint64     // of the last creation or deletion
	time   cluster.Time
}

const snapshotHeadLen = 4 + 8 + 4 + 8 + 8

func storeSnapshotHead(tx *fsm.Tx, newest horizon, lastID SnapshotID) {
	snapshotHead{newest, lastID, tx.Index(), tx.Time()}.store(tx)
}

func (h snapshotHead) store(tx *fsm.Tx) {
	val := codec.AppendUint64(codec.AppendUint32(nil, uint32(h.newest.id)), uint64(h.newest.nextIno))
	val = codec.AppendUint64(codec.AppendUint32(val, uint32(h.lastID)), h.index)
	tx.Set(snapshotHeadKey, codec.AppendUint64(val, uint64(h.time)))
}

func parseSnapshotHead(val []byte) (h snapshotHead, ok bool) {
	if len(val) != snapshotHeadLen {
		return h, len(val) == 0
	}
	be := binary.BigEndian
	h.newest = horizon{SnapshotID(be.Uint32(val)), cluster.Ino(be.Uint64(val[4:]))}
	h.lastID, h.index, h.time = SnapshotID(be.Uint32(val[12:])), be.Uint64(val[16:]), cluster.Time(be.Uint64(val[24:]))
	return h, true
}

// mustParse panics like damaged if a record under prefixSnapshot is malformed.
func mustParse[T any](parse func([]byte) (T, bool), val []byte) T {
	record, ok := parse(val)
	if !ok {
		damaged("snapshot metadata with length", uint64(len(val)))
	}
	return record
}

func loadSnapshotHead(r fsm.Reader) snapshotHead {
	val, _ := r.Get(nil, snapshotHeadKey)
	return mustParse(parseSnapshotHead, val)
}

func newestHorizon(tx *fsm.Tx) horizon {
	val := tx.Memoized(snapshotHeadKey)
	if len(val) == 0 {
		return horizon{}
	}
	return mustParse(parseSnapshotHead, val).newest
}

// SnapshotsChanged returns the index and time of the last command that created or deleted
// a snapshot, or zeros.
func (v View) SnapshotsChanged() (index uint64, at cluster.Time) {
	h := loadSnapshotHead(v.Reader)
	return h.index, h.time
}

// PredatesSnapshots reports whether a live inode existed when a snapshot was last created or deleted.
func (v View) PredatesSnapshots(ino cluster.Ino) bool {
	h := loadSnapshotHead(v.Reader)
	a, ok := v.Inode(ino)
	return ok && (ino < h.newest.nextIno || a.Btime < h.time)
}

func storeSnapshot(tx *fsm.Tx, s *Snapshot) {
	tx.Set(snapshotKey(s.ID), appendSnapshot(nil, s))
	tx.Publish(EventSnapshots{})
}

func loadSnapshot(r fsm.Reader, key []byte) (Snapshot, bool) {
	val, ok := r.Get(nil, key)
	if !ok {
		return Snapshot{}, false
	}
	return mustParse(parseSnapshot, val), true
}

// Snapshot returns a snapshot, and whether it is readable.
func (v View) Snapshot(id SnapshotID) (Snapshot, bool) {
	s, ok := loadSnapshot(v.Reader, snapshotKey(id))
	return s, ok && !s.Deleting
}

// SnapshotNamed returns the readable snapshot with a name, and whether there is one.
func (v View) SnapshotNamed(name string) (Snapshot, bool) {
	key, ok := v.Get(nil, snapshotNameKey(name))
	if !ok {
		return Snapshot{}, false
	}
	s, ok := loadSnapshot(v.Reader, key)
	return s, ok && !s.Deleting
}

// Snapshots returns the readable snapshots, oldest first.
func (v View) Snapshots() []Snapshot { return v.snapshots(false) }

// DeletingSnapshots returns the deleted snapshots that still hold space, oldest first.
func (v View) DeletingSnapshots() []Snapshot { return v.snapshots(true) }

func (v View) snapshots(deleting bool) (list []Snapshot) {
	eachSnapshotKey(v.Reader, snapshotRecords, func(_, val []byte) {
		if s := mustParse(parseSnapshot, val); s.Deleting == deleting {
			list = append(list, s)
		}
	})
	return list
}

// SnapshotSpace is the space that all snapshots of a volume hold together.
type SnapshotSpace struct {
	// Data counts the bytes of blobs with old versions in them, less the bytes that live
	// files use of each. It counts one copy.
	Data uint64
	// Metadata counts the bytes of old records, with their inline data. Every node stores them.
	Metadata uint64
}

// SnapshotSpace returns the space that snapshots hold, in constant time.
func (v View) SnapshotSpace() SnapshotSpace {
	s := scratches.Get().(*scratch)
	defer scratches.Put(s)
	s.val, _ = v.Get(s.val[:0], snapshotSpaceKey)
	return mustParse(parseSnapshotSpace, s.val)
}

func parseSnapshotSpace(val []byte) (SnapshotSpace, bool) {
	d := codec.NewDec(val)
	u := SnapshotSpace{Data: d.Uvarint(), Metadata: d.Uvarint()}
	return u, len(val) == 0 || d.Done() == nil
}

func addSnapshotSpace(tx *fsm.Tx, data, metadata int64) {
	if data == 0 && metadata == 0 {
		return
	}
	u := View{Reader: tx}.SnapshotSpace()
	var buf [2 * binary.MaxVarintLen64]byte
	val := codec.AppendUvarint(buf[:0], addClamped(u.Data, data))
	tx.Set(snapshotSpaceKey, codec.AppendUvarint(val, addClamped(u.Metadata, metadata)))
}

// snapshotBytes returns the blob's share of SnapshotSpace.Data.
func (b *Blob) snapshotBytes() int64 {
	if b.HistoryRefs == 0 || !b.Counted && b.Refs > b.HistoryRefs {
		return 0
	}
	return max(0, int64(b.Len)-int64(b.Bytes))
}
