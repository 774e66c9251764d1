package volume

import (
	"cmp"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm"
	"github.com/hawserfs/hawser/cluster/fsm/codec"
)

// A BlobKind says how a blob is stored.
type BlobKind uint8

// The kinds of blobs. Numbers are stored: append only.
const (
	// Copies is a full copy on every member.
	Copies BlobKind = 1
	// Coded is a shard of the set's code on every member.
	Coded BlobKind = 2
	// Offloaded is an object that the cluster uploaded to a remote, and owns.
	Offloaded BlobKind = 4
	// Imported is a range of someone else's object. Its CRC is unknown, and 0.
	Imported BlobKind = 5
)

// A Blob is the record of a blob that extents refer to.
type Blob struct {
	ID   cluster.BlobID
	Kind BlobKind
	Set  cluster.ReplicaSetID
	Len  uint32
	CRC  uint32 // crc32c of the whole
	Refs uint32 // extents that refer to it: never 0
	// Stored is the id under which the blob is stored. It equals ID unless the blob has been
	// recoded or offloaded.
	Stored cluster.BlobID
	Queued bool // it is in the encoding queue
	// Counted reports whether Bytes, Ino and Shares are known. A stored record may lack them.
	Counted bool
	Bytes   uint64      // total length of the live extents that refer to it
	Ino     cluster.Ino // its owner, besides those in owner records; 0: none
	Shares  uint8       // number of owner records, or tooShared if some owners are unknown
	// HistoryRefs is how many of Refs are extents that only snapshots have. Bytes omits them.
	HistoryRefs uint32
	// Remote holds an Offloaded or Imported blob, whose Set is 0. See View.Object.
	Remote cluster.RemoteID
	// Stranded means that the members of its set may lack it. See View.Stranding.
	Stranded bool
}

// Thin reports whether a local blob is underused: less than half of it is referenced, and moving
// that part would free the blob.
func (b *Blob) Thin() bool {
	return b.Counted && b.Remote == 0 && b.HistoryRefs == 0 && b.Bytes*2 < uint64(b.Len)
}

func appendBlob(dst []byte, b *Blob) []byte {
	dst = codec.AppendUint32(append(dst, b.head()), cmp.Or(uint32(b.Set), uint32(b.Remote)))
	dst = codec.AppendUint32(codec.AppendUint32(dst, b.Len), b.CRC)
	dst = codec.AppendUint32(dst, b.Refs)
	if b.moved() {
		dst = codec.AppendUint64(dst, uint64(b.Stored))
	}
	if b.HistoryRefs > 0 {
		dst = codec.AppendUvarint(dst, uint64(b.HistoryRefs))
	}
	if !b.Counted {
		return dst
	}
	dst = codec.AppendUvarint(codec.AppendUvarint(dst, b.Bytes), uint64(b.Ino))
	return append(dst, b.Shares)
}

func decodeBlob(id cluster.BlobID, val []byte) (Blob, bool) {
	if len(val) > 0 && val[0] == uint8(standIn) {
		return decodeStandIn(id, val)
	}
	d := codec.NewDec(val)
	b := Blob{
		ID: id, Kind: BlobKind(d.Uint8()), Set: cluster.ReplicaSetID(d.Uint32()),
		Len: d.Uint32(), CRC: d.Uint32(), Refs: d.Uint32(),
	}
	b.parseHead(&d)
	if b.Kind == Offloaded || b.Kind == Imported {
		b.Set, b.Remote = 0, cluster.RemoteID(b.Set)
	}
	if d.Len() > 0 {
		b.Counted, b.Bytes, b.Ino, b.Shares = true, d.Uvarint(), cluster.Ino(d.Uvarint()), d.Uint8()
	}
	return b, d.Done() == nil
}

// loadBlob returns the record of a blob, and whether there is one.
func loadBlob(r fsm.Reader, id cluster.BlobID) (Blob, bool) {
	b, ok := loadRaw(r, id)
	return b, ok && b.Kind != standIn
}

func storeBlob(tx *fsm.Tx, b *Blob) {
	s := scratches.Get().(*scratch)
	defer scratches.Put(s)
	s.val = appendBlob(s.val[:0], b)
	tx.Set(appendBlobKey(s.key[:0], b.ID), s.val)
}

// EventFreed reports that a blob of Len bytes has lost its last reference, so caches need not keep it.
type EventFreed struct {
	Blob cluster.BlobID
	Len  uint32
}

// A garbage record says when a blob lost its last reference.
type garbage struct {
	Index uint64
	Time  cluster.Time
}

func appendGarbage(dst []byte, g garbage) []byte {
	return codec.AppendVarint(codec.AppendUvarint(dst, g.Index), int64(g.Time))
}

func decodeGarbage(val []byte) (garbage, bool) {
	d := codec.NewDec(val)
	g := garbage{Index: d.Uvarint(), Time: cluster.Time(d.Varint())}
	return g, d.Done() == nil
}

// hasSetBlob reports whether a blob is in a set's list of blobs or its delete queue, as selected
// by prefix.
func hasSetBlob(r fsm.Reader, prefix byte, set cluster.ReplicaSetID, id cluster.BlobID) bool {
	s := scratches.Get().(*scratch)
	defer scratches.Put(s)
	val, ok := r.Get(s.val[:0], appendSetBlobKey(s.key[:0], prefix, set, id))
	s.val = val[:0]
	return ok
}

// setBlob adds a blob to the list of a set that prefix selects.
func setBlob(tx *fsm.Tx, prefix byte, set cluster.ReplicaSetID, id cluster.BlobID, val []byte) {
	s := scratches.Get().(*scratch)
	defer scratches.Put(s)
	tx.Set(appendSetBlobKey(s.key[:0], prefix, set, id), val)
}

func deleteSetBlob(tx *fsm.Tx, prefix byte, set cluster.ReplicaSetID, id cluster.BlobID) {
	s := scratches.Get().(*scratch)
	defer scratches.Put(s)
	tx.Delete(appendSetBlobKey(s.key[:0], prefix, set, id))
}

// discard puts a blob into the delete queue of its set.
func discard(tx *fsm.Tx, set cluster.ReplicaSetID, id cluster.BlobID) {
	var buf [20]byte
	setBlob(tx, prefixGarbage, set, id, appendGarbage(buf[:0], garbage{tx.Index(), tx.Time()}))
}

// A ledger collects a command's changes to blob references. Each blob's record is then read and
// written once, and a reference that moves between extents is never mistaken for the last one.
type ledger struct {
	tx      *fsm.Tx
	class   cluster.Class // of the file that gains references
	entries []ledgerEntry
	byID    map[cluster.BlobID]int // indexes entries once there are manyEntries
	first   [8]ledgerEntry

	windows      []windowChange // for the packing marks
	firstWindows [4]windowChange
}

type ledgerEntry struct {
	id    cluster.BlobID
	delta int64
	bytes int64       // change in referenced bytes
	fresh *NewBlob    // set if this command commits the blob
	ino   cluster.Ino // a file that may be a new owner; 0: none
	more  []cluster.Ino

	history int64 // like delta, for references from old versions
}

// owned notes that a file refers to the blob.
func (e *ledgerEntry) owned(ino cluster.Ino) {
	switch {
	case e.ino == 0:
		e.ino = ino
	case e.ino != ino && (len(e.more) == 0 || e.more[len(e.more)-1] != ino):
		e.more = append(e.more, ino)
	}
}

// manyEntries is the number of entries from which a map is faster than a linear search.
const manyEntries = 16

func (l *ledger) begin(tx *fsm.Tx, class cluster.Class) {
	l.tx, l.class = tx, class
	l.entries = l.first[:0]
	l.windows = l.firstWindows[:0]
}

// find returns the entry of a blob, or -1.
func (l *ledger) find(id cluster.BlobID) int {
	if l.byID != nil {
		if i, ok := l.byID[id]; ok {
			return i
		}
		return -1
	}
	for i := range l.entries {
		if l.entries[i].id == id {
			return i
		}
	}
	return -1
}

func (l *ledger) append(e ledgerEntry) {
	l.entries = append(l.entries, e)
	if n := len(l.entries); l.byID != nil {
		l.byID[e.id] = n - 1
	} else if n == manyEntries {
		l.byID = make(map[cluster.BlobID]int, 4*manyEntries)
		for i := range l.entries {
			l.byID[l.entries[i].id] = i
		}
	}
}

// enter adds a command's new blobs, before anything refers to them. It returns false if one
// occurs twice.
func (l *ledger) enter(blobs []NewBlob) bool {
	for i := range blobs {
		if l.find(blobs[i].ID) >= 0 {
			return false
		}
		l.append(ledgerEntry{id: blobs[i].ID, fresh: &blobs[i]})
	}
	return true
}

// add records a change in a blob's references and referenced bytes.
func (l *ledger) add(id cluster.BlobID, delta, bytes int64) {
	l.entry(id, delta, bytes)
}

// share adds one reference from a file that may be a new owner.
func (l *ledger) share(id cluster.BlobID, bytes int64, ino cluster.Ino) {
	l.entry(id, 1, bytes).owned(ino)
}

// entry is like add, but returns the blob's entry, which is valid until the next call.
func (l *ledger) entry(id cluster.BlobID, delta, bytes int64) *ledgerEntry {
	i := l.find(id)
	if i < 0 {
		l.append(ledgerEntry{id: id})
		i = len(l.entries) - 1
	}
	e := &l.entries[i]
	e.delta += delta
	e.bytes += bytes
	return e
}

// settle writes the collected changes, and moves each blob without references to the delete
// queue. An inconsistent count fails the command.
func (l *ledger) settle() cluster.Errno {
	for i := range l.entries {
		e := &l.entries[i]
		var errno cluster.Errno
		switch {
		case e.fresh != nil:
			errno = l.settleFresh(e)
		case e.delta != 0 || e.bytes != 0 || e.ino != 0 || e.history != 0:
			errno = l.settleOld(e)
		}
		if errno != cluster.OK {
			return errno
		}
	}
	l.entries = l.entries[:0]
	l.byID = nil
	l.settleMarks()
	return cluster.OK
}

// settleFresh writes the record of a blob that the command commits.
func (l *ledger) settleFresh(e *ledgerEntry) cluster.Errno {
	if e.delta < 0 || e.delta > maxRefs || e.bytes < 0 {
		return cluster.EINTERNAL
	}
	if e.delta+e.history == 0 {
		discard(l.tx, e.fresh.Set, e.id)
		return cluster.OK
	}
	set, _ := loadSet(l.tx, e.fresh.Set)
	b := Blob{
		ID: e.id, Kind: set.blobKind(), Set: e.fresh.Set, Len: e.fresh.Len, CRC: e.fresh.CRC, Refs: uint32(e.delta + e.history), Stored: e.id,
		Counted: true, Bytes: uint64(e.bytes), Ino: e.ino, HistoryRefs: uint32(e.history),
	}
	addSnapshotSpace(l.tx, b.snapshotBytes(), 0)
	if len(e.more) > 0 {
		b.Ino, b.Shares = 0, 1
		storeOwners(l.tx, e.id, append(e.more, e.ino))
	}
	l.wantCoded(&b)
	storeBlob(l.tx, &b)
	joinSet(l.tx, &set, &b)
	l.thin(&b, false)
	if b.weakerThan(&set, l.class) && level6Rules(l.tx) { // the class changed during the write
		markWeak(l.tx, &b, l.class)
	}
	return cluster.OK
}

// settleOld updates the record of an existing blob.
func (l *ledger) settleOld(e *ledgerEntry) cluster.Errno {
	b, ok := loadBlob(l.tx, e.id)
	if !ok {
		return cluster.EINTERNAL
	}
	refs, bytes := int64(b.Refs)+e.delta+e.history, int64(b.Bytes)+e.bytes
	history, space := int64(b.HistoryRefs)+e.history, b.snapshotBytes()
	switch {
	case history < 0, refs < history, b.Counted && (bytes < 0 || (refs == history) != (bytes == 0)):
		return cluster.EINTERNAL
	case refs > maxRefs:
		return cluster.EMLINK
	case refs == 0:
		addSnapshotSpace(l.tx, -space, 0)
		s := scratches.Get().(*scratch)
		l.tx.Delete(appendBlobKey(s.key[:0], e.id))
		scratches.Put(s)
		dropStored(l.tx, &b)
		l.tx.Publish(EventFreed{Blob: b.ID, Len: b.Len})
		unqueue(l.tx, &b)
		if b.Thin() {
			deleteThin(l.tx, e.id)
		}
		if b.Shares > 0 {
			dropOwners(l.tx, e.id)
		}
		return cluster.OK
	}
	if e.delta > 0 {
		l.wantCoded(&b)
	}
	was := b.Thin()
	b.Refs, b.HistoryRefs = uint32(refs), uint32(history)
	if b.Counted {
		b.Bytes = uint64(bytes)
	}
	if e.ino != 0 && b.Counted && b.Ino != e.ino {
		addOwner(l.tx, &b, e.ino)
	}
	storeBlob(l.tx, &b)
	l.thin(&b, was)
	l.noteReferences(&b, e.ino != 0)
	addSnapshotSpace(l.tx, b.snapshotBytes()-space, 0)
	return cluster.OK
}

// thin updates the list of underused blobs. was reports whether b was in it.
func (l *ledger) thin(b *Blob, was bool) {
	switch is := b.Thin(); {
	case is && !was:
		setThin(l.tx, b.ID)
	case was && !is:
		deleteThin(l.tx, b.ID)
	}
}

// maxRefs is the largest number of references to a blob.
const maxRefs = 1<<32 - 1
