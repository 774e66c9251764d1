package volume

import (
	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm"
	"github.com/hawserfs/hawser/cluster/fsm/codec"
	"github.com/hawserfs/hawser/internal/mutation"
)

// Recode changes how a blob is stored: from copies to shards, the reverse, or to another code.
// The new form has its own blob id, so that an id in the stores always means one content on one
// set, and the usual rules for committing and deleting apply. Extents keep the blob's original
// id, so none needs to change.
//
// It fails with ERETRY like CommitExtents, ENOENT if the blob is no longer referenced, ECONFLICT
// if it was recoded meanwhile, and EINVAL if the contents differ.
type Recode struct {
	Blob cluster.BlobID // the id in extents
	From cluster.BlobID // Blob.Stored when the bytes were read
	To   NewBlob        // the new form; ID 0 only removes the blob from the encoding queue
}

// Kind returns KindRecode.
func (Recode) Kind() fsm.Kind { return KindRecode }

// AppendTo appends the command's encoding to dst.
func (c Recode) AppendTo(dst []byte) []byte {
	dst = codec.AppendUint64(codec.AppendUint64(dst, uint64(c.Blob)), uint64(c.From))
	return appendNewBlob(dst, &c.To)
}

func (c *Recode) decode(d *codec.Dec) {
	c.Blob, c.From = cluster.BlobID(d.Uint64()), cluster.BlobID(d.Uint64())
	c.To = decodeNewBlob(d)
}

func appendNewBlob(dst []byte, b *NewBlob) []byte {
	dst = codec.AppendUint64(dst, uint64(b.ID))
	dst = codec.AppendUvarint(dst, uint64(b.Set))
	dst = codec.AppendUvarint(dst, uint64(b.Epoch))
	dst = codec.AppendUvarint(dst, uint64(b.Len))
	return codec.AppendUint32(dst, b.CRC)
}

func decodeNewBlob(d *codec.Dec) NewBlob {
	return NewBlob{
		ID:    cluster.BlobID(d.Uint64()),
		Set:   cluster.ReplicaSetID(d.Uvarint32()),
		Epoch: d.Uvarint32(),
		Len:   d.Uvarint32(),
		CRC:   d.Uint32(),
	}
}

// applyRecode runs Recode.
func applyRecode(tx *fsm.Tx, env *fsm.Envelope, c *Recode, dst []byte) ([]byte, cluster.Errno) {
	w, ok := tx.Writer(env.Writer)
	if !ok {
		return dst, cluster.EINVAL
	}
	b, ok := loadBlob(tx, c.Blob)
	if !ok {
		return dst, cluster.ENOENT
	}
	if mutation.RecodeFrom.Holds() && b.Stored != c.From {
		return dst, cluster.ECONFLICT
	}
	if c.To.ID == 0 {
		unqueue(tx, &b)
		storeBlob(tx, &b)
		return dst, cluster.OK
	}
	if errno := checkNewBlob(tx, &w, &c.To); errno != cluster.OK {
		return dst, errno
	}
	if b.Kind == Imported {
		b.CRC = c.To.CRC
	}
	if mutation.RecodeSame.Holds() && (c.To.Len != b.Len || c.To.CRC != b.CRC) {
		return dst, cluster.EINVAL
	}
	before := b
	dropStored(tx, &b)
	unqueue(tx, &b)
	set, _ := loadSet(tx, c.To.Set)
	b.Kind, b.Set, b.Stored = set.blobKind(), c.To.Set, c.To.ID
	if b.Remote != 0 {
		if b.Remote = 0; b.Thin() {
			setThin(tx, b.ID)
		}
	}
	storeBlob(tx, &b)
	joinSet(tx, &set, &b)
	storeStandIn(tx, &b)
	noteRecoded(tx, &before, &b)
	return dst, cluster.OK
}

// blobKind returns the kind of the set's blobs.
func (s *ReplicaSet) blobKind() BlobKind {
	if s.Code.IsZero() {
		return Copies
	}
	return Coded
}

// standIn is the kind of a record that maps a stored id to the blob that is stored under it. The
// record keeps that id from being reused and its data from being deleted.
const standIn BlobKind = 3

// The first byte of a blob's record holds its kind and these flags.
const (
	blobKinds    = 0x0f
	blobStranded = 0x10 // it has a Stranding
	blobHistory  = 0x20 // HistoryRefs follows
	blobMoved    = 0x40 // it is stored under another id, which follows
	blobQueued   = 0x80 // it is in the encoding queue
)

// moved reports whether the blob is stored under an id other than its own.
func (b *Blob) moved() bool { return b.Stored != 0 && b.Stored != b.ID }

// head returns the first byte of the blob's record.
func (b *Blob) head() byte {
	h := byte(b.Kind)
	if b.moved() {
		h |= blobMoved
	}
	if b.HistoryRefs > 0 {
		h |= blobHistory
	}
	if b.Stranded {
		h |= blobStranded
	}
	if b.Queued {
		h |= blobQueued
	}
	return h
}

// parseHead splits the record's first byte, which is in b.Kind, and decodes the optional fields
// that its flags announce.
func (b *Blob) parseHead(d *codec.Dec) {
	h := byte(b.Kind)
	b.Kind, b.Queued, b.Stored = BlobKind(h&blobKinds), h&blobQueued != 0, b.ID
	if h&blobMoved != 0 {
		b.Stored = cluster.BlobID(d.Uint64())
	}
	if h&blobHistory != 0 {
		b.HistoryRefs = d.Uvarint32()
	}
	b.Stranded = h&blobStranded != 0
}

// decodeStandIn decodes the stand-in under id. Its Stored field is the original id of the blob.
func decodeStandIn(id cluster.BlobID, val []byte) (Blob, bool) {
	d := codec.NewDec(val)
	b := Blob{ID: id, Kind: BlobKind(d.Uint8()), Stored: cluster.BlobID(d.Uint64())}
	return b, d.Done() == nil
}

// storeStandIn writes the stand-in of b.
func storeStandIn(tx *fsm.Tx, b *Blob) {
	s := scratches.Get().(*scratch)
	defer scratches.Put(s)
	s.val = codec.AppendUint64(append(s.val[:0], uint8(standIn)), uint64(b.ID))
	tx.Set(appendBlobKey(s.key[:0], b.Stored), s.val)
}

// dropStored moves the blob's current stored form to the delete queue, and deletes its stand-in.
func dropStored(tx *fsm.Tx, b *Blob) {
	unstrand(tx, b)
	if b.Remote != 0 {
		dropObject(tx, b)
	} else {
		leaveSet(tx, b)
		discard(tx, b.Set, b.Stored)
	}
	if b.moved() {
		s := scratches.Get().(*scratch)
		defer scratches.Put(s)
		tx.Delete(appendBlobKey(s.key[:0], b.Stored))
	}
}

// loadRaw returns the blob record or stand-in under id.
func loadRaw(r fsm.Reader, id cluster.BlobID) (Blob, bool) {
	s := scratches.Get().(*scratch)
	defer scratches.Put(s)
	val, ok := r.Get(s.val[:0], appendBlobKey(s.key[:0], id))
	if !ok {
		return Blob{}, false
	}
	s.val = val[:0]
	b, ok := decodeBlob(id, val)
	if !ok {
		damaged("blob", uint64(id))
	}
	return b, true
}

// loadStored returns the blob that is stored under id, and whether there is one.
func loadStored(r fsm.Reader, id cluster.BlobID) (Blob, bool) {
	b, ok := loadRaw(r, id)
	if ok && b.Kind == standIn {
		// A command may change the record between these two reads.
		b, ok = loadRaw(r, b.Stored)
	}
	return b, ok && b.Kind != standIn && b.Stored == id
}

// isStored reports whether a blob is stored under id.
func isStored(r fsm.Reader, id cluster.BlobID) bool {
	b, ok := loadRaw(r, id)
	return ok && b.Stored == id || ok && b.Kind == standIn && mutation.RecodedBlobs.Holds()
}

// wasBlob reports whether id is in use, in extents or in stores.
func wasBlob(r fsm.Reader, id cluster.BlobID) bool {
	_, ok := loadRaw(r, id)
	return ok
}

func appendToCodeKey(dst []byte, id cluster.BlobID) []byte {
	return codec.AppendUint64(append(dst, prefixToCode), uint64(id))
}

// wantCoded adds a blob that gains a reference to the encoding queue, if the file's class has a
// code.
func (l *ledger) wantCoded(b *Blob) {
	if l.class.Code.IsZero() || b.Kind != Copies || b.Queued || b.Len < cluster.MinCoded {
		return
	}
	b.Queued = true
	s := scratches.Get().(*scratch)
	defer scratches.Put(s)
	s.val = append(codec.AppendVarint(s.val[:0], int64(l.tx.Time())), l.class.Code.K, l.class.Code.M)
	l.tx.Set(appendToCodeKey(s.key[:0], b.ID), s.val)
}

// unqueue removes a blob from the encoding queue.
func unqueue(tx *fsm.Tx, b *Blob) {
	if !b.Queued {
		return
	}
	b.Queued = false
	s := scratches.Get().(*scratch)
	defer scratches.Put(s)
	tx.Delete(appendToCodeKey(s.key[:0], b.ID))
}

// A ToCode is an entry of the encoding queue: a blob to erasure-code once it is cold.
type ToCode struct {
	Blob  cluster.BlobID // the id in extents
	Since cluster.Time   // when it was queued
	Code  cluster.Code
}

func decodeToCode(key, val []byte) (ToCode, bool) {
	dk, dv := codec.NewDec(key), codec.NewDec(val)
	dk.Uint8()
	x := ToCode{Blob: cluster.BlobID(dk.Uint64()), Since: cluster.Time(dv.Varint()), Code: decodeCode(&dv)}
	return x, dk.Done() == nil && dv.Done() == nil
}

// ToCode calls fn for each blob above after in the encoding queue, in order, until it returns
// false.
func (v View) ToCode(after cluster.BlobID, fn func(x ToCode) bool) {
	if after == ^cluster.BlobID(0) {
		return
	}
	v.Ascend(appendToCodeKey(nil, after+1), []byte{prefixToCode + 1}, func(key, val []byte) bool {
		x, ok := decodeToCode(key, val)
		if !ok {
			damaged("a blob queued for erasure coding", uint64(x.Blob))
		}
		return fn(x)
	})
}

// Codes returns every code that a class of the volume has or once had. Each needs replica sets.
func (v View) Codes() []cluster.Code {
	rec, _ := loadRecord(v.Reader)
	return rec.Codes
}

// Disks returns every disk class but AnyDisk that a class of the volume has or once had. Each
// needs replica sets on only such disks.
func (v View) Disks() (disks []cluster.DiskClass) {
	rec, _ := loadRecord(v.Reader)
	for c := cluster.AnyDisk + 1; c.Valid(); c++ {
		if rec.Disks&(1<<c) != 0 {
			disks = append(disks, c)
		}
	}
	return disks
}
