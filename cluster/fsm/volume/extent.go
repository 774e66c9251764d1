package volume

import (
	"fmt"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm"
	"github.com/hawserfs/hawser/cluster/fsm/codec"
)

// An Extent is a range of a file's bytes, which are in a blob or inline. A range without an
// extent is a hole. The extents of an inode never overlap, and need no alignment.
type Extent struct {
	Off     uint64
	Len     uint32
	Blob    cluster.BlobID // 0: the bytes are in Bytes
	BlobOff uint32
	Bytes   []byte // valid only during the callback that receives the extent
}

// End returns the offset after the extent's last byte.
func (e *Extent) End() uint64 { return e.Off + uint64(e.Len) }

// inline reports whether the extent contains its bytes.
func (e *Extent) inline() bool { return e.Blob == 0 }

// cut returns the part of e in [off, end), which must not be empty.
func (e *Extent) cut(off, end uint64) Extent {
	c := *e
	if c.Off < off {
		skip := uint32(off - c.Off)
		c.Off, c.Len = off, c.Len-skip
		if c.inline() {
			c.Bytes = c.Bytes[skip:]
		} else {
			c.BlobOff += skip
		}
	}
	if c.End() > end {
		c.Len = uint32(end - c.Off)
		if c.inline() {
			c.Bytes = c.Bytes[:c.Len]
		}
	}
	return c
}

// The first byte of a stored extent.
const (
	extentInline = 1 // the rest is the bytes
	extentBlob   = 2 // blob blobOff len
)

// appendExtent appends the stored form of e. Its end offset is in the key.
func appendExtent(dst []byte, e *Extent) []byte {
	if e.inline() {
		return append(append(dst, extentInline), e.Bytes...)
	}
	dst = codec.AppendUint64(append(dst, extentBlob), uint64(e.Blob))
	return codec.AppendUint32(codec.AppendUint32(dst, e.BlobOff), e.Len)
}

// decodeExtent decodes an extent that ends at end. Its Bytes alias val.
func decodeExtent(end uint64, val []byte) (e Extent, ok bool) {
	_, val = unstamp(val)
	d := codec.NewDec(val)
	switch d.Uint8() {
	case extentInline:
		e.Bytes = d.Rest()
		e.Len = uint32(len(e.Bytes))
	case extentBlob:
		e.Blob = cluster.BlobID(d.Uint64())
		e.BlobOff, e.Len = d.Uint32(), d.Uint32()
		if e.Blob == 0 {
			return e, false
		}
	default:
		return e, false
	}
	e.Off = end - uint64(e.Len)
	return e, d.Done() == nil && e.Len > 0 && uint64(e.Len) <= end
}

// mustParseExtent decodes the record of an extent, or panics like damaged.
func mustParseExtent(key, val []byte) (fileMap, Extent) {
	f, end, ok := parseExtentKey(key)
	e, whole := decodeExtent(end, val)
	if !ok || !whole {
		damaged("an extent of inode", uint64(f.ino))
	}
	return f, e
}

// ascendExtents calls fn for the extents of f that end after from, in order, until it returns
// false or an extent begins after to.
//
// The scan stops at the highest offset at which such an extent can end, because stepping over
// the tombstones beyond it would cost time.
func ascendExtents(r fsm.Reader, f fileMap, from, to uint64, fn func(e *Extent) bool) {
	scanExtents(r, f, from, to, nil, fn)
}

// scanExtents is ascendExtents that also lowers *oldest, if not nil, to each extent's birth.
func scanExtents(r fsm.Reader, f fileMap, from, to uint64, oldest *SnapshotID, fn func(e *Extent) bool) {
	if from == maxOffset {
		return
	}
	s := scratches.Get().(*scratch)
	defer scratches.Put(s)
	lower := appendExtentBound(s.key[:0], f, from+1)
	upper := appendExtentBound(s.key[len(lower):len(lower)], f, min(to, cluster.MaxFileSize)+cluster.MaxBlob+1)
	r.Ascend(lower, upper, func(key, val []byte) bool {
		_, e := mustParseExtent(key, val)
		if oldest != nil {
			birth, _ := unstamp(val)
			*oldest = min(*oldest, birth)
		}
		return e.Off <= to && fn(&e)
	})
}

// putExtent stores e.
func (m *mapper) putExtent(e *Extent) {
	s := scratches.Get().(*scratch)
	defer scratches.Put(s)
	s.val = appendExtent(s.val[:0], e)
	setVersioned(m.tx, &m.led, m.oldest, appendExtentKey(s.key[:0], m.fileMap, e.End()), s.val)
}

// deleteExtent deletes the record of the extent that ends at end.
func (m *mapper) deleteExtent(end uint64) {
	s := scratches.Get().(*scratch)
	defer scratches.Put(s)
	deleteVersioned(m.tx, &m.led, m.oldest, appendExtentKey(s.key[:0], m.fileMap, end))
}

// wasteExtent reports n bytes of the inline extent that ends at end as reclaimable.
func wasteExtent(tx *fsm.Tx, f fileMap, end uint64, n int) {
	s := scratches.Get().(*scratch)
	defer scratches.Put(s)
	tx.Waste(appendExtentKey(s.key[:0], f, end), n)
}

// damaged panics for a record that cannot be decoded. Pebble has verified its checksum, so a bug
// has written it, on every replica. The panic fails a command, and propagates to the caller of a
// View.
func damaged(what string, id uint64) {
	panic(fmt.Sprintf("volume: the record of %s %d is damaged: restore this replica from another", what, id))
}
