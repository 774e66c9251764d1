package volume

import (
	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm"
)

// firstImported begins the blob ids that the state machine assigns, above those of any writer.
const firstImported cluster.BlobID = 1 << 63

// WasImported reports whether a blob began as a part of an imported object.
func WasImported(id cluster.BlobID) bool { return id >= firstImported }

// attachObject extends a file with the bytes of an object of size bytes, from n.Size on, in
// at most maxBlobs blobs. The file is complete when n.Size is size. The caller stores n.
func attachObject(tx *fsm.Tx, n *inode, src ObjectSource, size uint64, maxBlobs int) (blobs int, errno cluster.Errno) {
	if size > cluster.MaxFileSize {
		return 0, cluster.EFBIG
	}
	var count uint64
	counter := remoteKey(remoteCounter, 0, 0)
	if val, ok := tx.Get(nil, counter); ok && !parseNumbers(val, &count) {
		damaged("the imported blob counter", 0)
	}
	m := beginMap(tx, n)
	for ; n.Size < size && blobs < maxBlobs; blobs++ {
		o := Object{ObjectSource: src, Offset: n.Size, Len: uint32(min(size-n.Size, cluster.MaxBlob))}
		if !o.valid() {
			m.abandon()
			return 0, cluster.EINVAL
		}
		b := Blob{ID: firstImported + cluster.BlobID(count), Len: o.Len, Counted: true, Ino: n.Ino}
		count++
		storeObject(tx, &b, b.ID, &o)
		m.put(&Extent{Off: n.Size, Len: o.Len, Blob: b.ID})
		n.Size = m.size
	}
	tx.Set(counter, appendNumbers(nil, &count))
	return blobs, m.end(&n.Attr)
}

// ImportedFrom returns the imported object from which a file's first byte is read, if any.
func (v View) ImportedFrom(ino cluster.Ino) (ObjectSource, bool) {
	var id cluster.BlobID
	v.Extents(ino, 0, 1, func(e *Extent) bool {
		id = e.Blob
		return false
	})
	b, ok := v.Blob(id)
	if !ok || b.Kind != Imported {
		return ObjectSource{}, false
	}
	o, ok := v.Object(&b)
	return o.ObjectSource, ok
}
