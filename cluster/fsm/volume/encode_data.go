package volume

import (
	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm"
	"github.com/hawserfs/hawser/cluster/fsm/codec"
)

// The minimum encoded sizes of list items. They bound what a malformed count can make the
// decoder allocate.
const (
	minNewBlob   = 8 + 1 + 1 + 1 + 4
	minNewExtent = 1 + 1 + 8 + 1
	minBlobID    = 8
)

// appendFlags appends two flags in one byte. Without the second, that is the
// encoding of a bool, which feature level 1 has in its place.
func appendFlags(dst []byte, first, second bool) []byte {
	dst = codec.AppendBool(dst, first)
	if second {
		dst[len(dst)-1] |= 2
	}
	return dst
}

func decodeFlags(d *codec.Dec) (first, second bool) {
	b := d.Uint8()
	if b > 3 {
		d.FailUnknown()
	}
	return b&1 != 0, b&2 != 0
}

func appendNewBlobs(dst []byte, blobs []NewBlob) []byte {
	dst = codec.AppendUvarint(dst, uint64(len(blobs)))
	for i := range blobs {
		dst = appendNewBlob(dst, &blobs[i])
	}
	return dst
}

func decodeNewBlobs(d *codec.Dec) []NewBlob {
	n := d.Count(minNewBlob)
	if n == 0 {
		return nil
	}
	blobs := make([]NewBlob, n)
	for i := range blobs {
		blobs[i] = decodeNewBlob(d)
	}
	return blobs
}

func appendNewExtents(dst []byte, extents []NewExtent) []byte {
	dst = codec.AppendUvarint(dst, uint64(len(extents)))
	for i := range extents {
		e := &extents[i]
		dst = codec.AppendUvarint(dst, e.Off)
		dst = codec.AppendUvarint(dst, uint64(e.Len))
		dst = codec.AppendUint64(dst, uint64(e.Blob))
		if e.Blob != 0 {
			dst = codec.AppendUvarint(dst, uint64(e.BlobOff))
		} else {
			dst = codec.AppendBytes(dst, e.Bytes)
		}
	}
	return dst
}

func decodeNewExtents(d *codec.Dec) (extents []NewExtent) {
	if n := d.Count(minNewExtent); n > 0 {
		extents = make([]NewExtent, n)
	}
	for i := range extents {
		e := NewExtent{Off: d.Uvarint(), Len: d.Uvarint32(), Blob: cluster.BlobID(d.Uint64())}
		if e.Blob != 0 {
			e.BlobOff = d.Uvarint32()
		} else {
			e.Bytes = d.Bytes(maxString)
		}
		extents[i] = e
	}
	return extents
}

// Kind returns KindPunch.
func (Punch) Kind() fsm.Kind { return KindPunch }

// AppendTo appends the command's encoding to dst.
func (c Punch) AppendTo(dst []byte) []byte {
	dst = codec.AppendUvarint(dst, uint64(c.Ino))
	dst = codec.AppendUvarint(dst, c.Off)
	dst = codec.AppendUvarint(dst, c.Len)
	dst = codec.AppendBool(dst, c.Extend)
	dst = optionReserve.appendIf(appendFlags(dst, c.KillPriv, c.KillSetGID), c.Reserve)
	if c.Reserve {
		dst = codec.AppendUvarint(dst, c.Capacity)
	}
	return optionCountReserved.appendIf(dst, c.CountReserved)
}

func (c *Punch) decode(d *codec.Dec) {
	c.Ino = cluster.Ino(d.Uvarint())
	c.Off = d.Uvarint()
	c.Len = d.Uvarint()
	c.Extend = d.Bool()
	c.KillPriv, c.KillSetGID = decodeFlags(d)
	if c.Reserve = optionReserve.take(d); c.Reserve {
		c.Capacity = d.Uvarint()
	}
	c.CountReserved = optionCountReserved.take(d)
}

// The flags of an encoded Clone.
const (
	cloneKillPriv   byte = 1
	cloneBase       byte = 2 // Base follows
	cloneKillSetGID byte = 4
	cloneSnapshot   byte = 8 // Snapshot follows
	cloneOverQuota  byte = 16
)

// Kind returns KindClone.
func (Clone) Kind() fsm.Kind { return KindClone }

// AppendTo appends the command's encoding to dst.
func (c Clone) AppendTo(dst []byte) []byte {
	dst = codec.AppendUvarint(dst, uint64(c.Src))
	dst = codec.AppendUvarint(dst, uint64(c.Dst))
	dst = codec.AppendUvarint(dst, c.SrcOff)
	dst = codec.AppendUvarint(dst, c.DstOff)
	dst = codec.AppendUvarint(dst, c.Len)
	var flags byte
	if c.KillPriv {
		flags |= cloneKillPriv
	}
	if c.KillSetGID {
		flags |= cloneKillSetGID
	}
	if c.OverQuota {
		flags |= cloneOverQuota
	}
	at := len(dst)
	dst = append(dst, flags)
	if c.Base != 0 {
		dst[at] |= cloneBase
		dst = codec.AppendUvarint(dst, c.Base)
	}
	if c.Snapshot != 0 {
		dst[at] |= cloneSnapshot
		dst = codec.AppendUint32(dst, uint32(c.Snapshot))
	}
	return dst
}

func (c *Clone) decode(d *codec.Dec) {
	c.Src = cluster.Ino(d.Uvarint())
	c.Dst = cluster.Ino(d.Uvarint())
	c.SrcOff = d.Uvarint()
	c.DstOff = d.Uvarint()
	c.Len = d.Uvarint()
	flags := d.Uint8()
	c.KillPriv = flags&cloneKillPriv != 0
	c.KillSetGID = flags&cloneKillSetGID != 0
	c.OverQuota = flags&cloneOverQuota != 0
	if flags&cloneBase != 0 {
		c.Base = d.Uvarint()
	}
	if flags&cloneSnapshot != 0 {
		c.Snapshot = SnapshotID(d.Uint32())
	}
	if flags&^(cloneKillPriv|cloneBase|cloneKillSetGID|cloneSnapshot|cloneOverQuota) != 0 {
		d.FailUnknown()
	}
}

// Kind returns KindReleaseUnlinked.
func (ReleaseUnlinked) Kind() fsm.Kind { return KindReleaseUnlinked }

// AppendTo appends the command's encoding to dst.
func (c ReleaseUnlinked) AppendTo(dst []byte) []byte { return appendInos(dst, c.Inos) }

func (c *ReleaseUnlinked) decode(d *codec.Dec) { c.Inos = decodeInos(d) }

// Kind returns KindReap.
func (Reap) Kind() fsm.Kind { return KindReap }

// AppendTo appends the command's encoding to dst.
func (c Reap) AppendTo(dst []byte) []byte { return codec.AppendUvarint(dst, uint64(c.Max)) }

func (c *Reap) decode(d *codec.Dec) { c.Max = d.Uvarint32() }

// AppendTo appends the result's encoding to dst.
func (r ReapResult) AppendTo(dst []byte) []byte {
	return codec.AppendBool(codec.AppendUvarint(dst, uint64(r.Freed)), r.More)
}

// DecodeReapResult decodes the result of a Reap that did not fail.
func DecodeReapResult(body []byte) (ReapResult, error) {
	d := codec.NewDec(body)
	r := ReapResult{Freed: d.Uvarint32(), More: d.Bool()}
	return r, d.Done()
}

func appendSet(dst []byte, s *ReplicaSet) []byte {
	dst = codec.AppendUvarint(dst, uint64(s.ID))
	dst = codec.AppendUvarint(dst, uint64(len(s.Members)))
	for _, m := range s.Members {
		dst = codec.AppendUvarint(dst, uint64(m))
	}
	dst = append(dst, s.Copies)
	dst = codec.AppendUvarint(dst, uint64(s.Epoch))
	dst = append(dst, byte(s.State)&^(hasCode|hasDisk)|partsOf(s.Code, s.Disk))
	return appendParts(dst, s.Code, s.Disk)
}

func decodeSet(d *codec.Dec, s *ReplicaSet) {
	s.ID = cluster.ReplicaSetID(d.Uvarint32())
	if n := d.Count(1); n > 0 {
		s.Members = make([]cluster.StoreID, n)
	}
	for i := range s.Members {
		s.Members[i] = cluster.StoreID(d.Uvarint32())
	}
	s.Copies = d.Uint8()
	s.Epoch = d.Uvarint32()
	state := d.Uint8()
	s.State = SetState(state &^ (hasCode | hasDisk))
	s.Code, s.Disk = decodeParts(d, state)
}

// Kind returns KindPutReplicaSet.
func (PutReplicaSet) Kind() fsm.Kind { return KindPutReplicaSet }

// AppendTo appends the command's encoding to dst.
func (c PutReplicaSet) AppendTo(dst []byte) []byte {
	return appendCounted(appendSet(dst, &c.Set), c.Counted)
}

func (c *PutReplicaSet) decode(d *codec.Dec) {
	decodeSet(d, &c.Set)
	c.Counted = decodeCounted(d)
}

// appendCounted appends the trailing field Counted, which is omitted if it is false.
func appendCounted(dst []byte, counted bool) []byte {
	if !counted {
		return dst
	}
	return codec.AppendBool(dst, true)
}

func decodeCounted(d *codec.Dec) bool {
	present := d.Len() > 0
	if present && d.Uint8() != 1 {
		d.FailUnknown()
	}
	return present
}

// AppendTo appends the result's encoding to dst.
func (r PutReplicaSetResult) AppendTo(dst []byte) []byte { return appendSet(dst, &r.Set) }

// DecodePutReplicaSetResult decodes the result of a PutReplicaSet that did not
// fail.
func DecodePutReplicaSetResult(body []byte) (PutReplicaSetResult, error) {
	d := codec.NewDec(body)
	var r PutReplicaSetResult
	decodeSet(&d, &r.Set)
	return r, d.Done()
}

// Kind returns KindPutReplicaSets.
func (PutReplicaSets) Kind() fsm.Kind { return KindPutReplicaSets }

// AppendTo appends the command's encoding to dst.
func (c PutReplicaSets) AppendTo(dst []byte) []byte {
	dst = codec.AppendUvarint(dst, uint64(len(c.Sets)))
	for i := range c.Sets {
		dst = appendSet(dst, &c.Sets[i])
	}
	return appendCounted(dst, c.Counted)
}

func (c *PutReplicaSets) decode(d *codec.Dec) {
	const minSet = 5 // bytes
	if n := d.Count(minSet); n > 0 {
		c.Sets = make([]ReplicaSet, n)
	}
	for i := range c.Sets {
		decodeSet(d, &c.Sets[i])
	}
	c.Counted = decodeCounted(d)
}

// Kind returns KindCollected.
func (Collected) Kind() fsm.Kind { return KindCollected }

// AppendTo appends the command's encoding to dst.
func (c Collected) AppendTo(dst []byte) []byte {
	return appendBlobIDs(codec.AppendUvarint(dst, uint64(c.Set)), c.Blobs)
}

func (c *Collected) decode(d *codec.Dec) {
	c.Set, c.Blobs = cluster.ReplicaSetID(d.Uvarint32()), decodeBlobIDs(d)
}

func appendBlobIDs(dst []byte, ids []cluster.BlobID) []byte {
	dst = codec.AppendUvarint(dst, uint64(len(ids)))
	for _, id := range ids {
		dst = codec.AppendUint64(dst, uint64(id))
	}
	return dst
}

func decodeBlobIDs(d *codec.Dec) (ids []cluster.BlobID) {
	if n := d.Count(minBlobID); n > 0 {
		ids = make([]cluster.BlobID, n)
	}
	for i := range ids {
		ids[i] = cluster.BlobID(d.Uint64())
	}
	return ids
}
