package volume

import (
	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm"
	"github.com/hawserfs/hawser/cluster/fsm/codec"
)

// Offload is Recode to an object that the writer has uploaded and verified. Recode brings the blob back.
//
// Errors: those of Recode; ECONFLICT also if View.MayOffload is false or KeyFence is out of date.
type Offload struct {
	Blob   cluster.BlobID // the id in extents
	From   cluster.BlobID // Blob.Stored when the bytes were read
	To     cluster.BlobID // a new id of the writer, which names the object
	CRC    uint32         // of the uploaded bytes
	Object Object
	// KeyFence is View.KeyFence of Object.KeyID, as read before the proposer confirmed that the
	// remote still encrypts with that key.
	KeyFence uint64
}

// Kind returns KindOffload.
func (Offload) Kind() fsm.Kind { return KindOffload }

// AppendTo appends the command's encoding to dst.
func (c Offload) AppendTo(dst []byte) []byte {
	dst = codec.AppendUint64(codec.AppendUint64(dst, uint64(c.Blob)), uint64(c.From))
	dst = appendObject(codec.AppendUint32(codec.AppendUint64(dst, uint64(c.To)), c.CRC), &c.Object)
	if c.KeyFence != 0 {
		dst = codec.AppendUvarint(append(dst, byte(optionKeyFence)), c.KeyFence)
	}
	return dst
}

func (c *Offload) decode(d *codec.Dec) {
	c.Blob, c.From, c.To = cluster.BlobID(d.Uint64()), cluster.BlobID(d.Uint64()), cluster.BlobID(d.Uint64())
	c.CRC, c.Object = d.Uint32(), decodeObject(d)
	if optionKeyFence.take(d) {
		c.KeyFence = d.Uvarint()
	}
}

func applyOffload(tx *fsm.Tx, env *fsm.Envelope, c *Offload, dst []byte) ([]byte, cluster.Errno) {
	w, ok := tx.Writer(env.Writer)
	if !ok || !c.Object.valid() || c.Object.Imported() {
		return dst, cluster.EINVAL
	}
	b, ok := loadBlob(tx, c.Blob)
	_, discarded := tx.Get(nil, remoteKey(remoteGarbage, c.Object.Remote, uint64(c.To)))
	switch {
	case !ok:
		return dst, cluster.ENOENT
	case b.Stored != c.From || !(View{Reader: tx}).MayOffload(&b, c.Object.Remote):
		return dst, cluster.ECONFLICT
	case c.KeyFence != (View{Reader: tx}).KeyFence(c.Object.KeyID):
		return dst, cluster.ECONFLICT
	case discarded || !unusedID(tx, &w, c.To):
		return dst, cluster.ERETRY
	case c.Object.Len != b.Len || c.CRC != b.CRC:
		return dst, cluster.EINVAL
	}
	if b.Thin() {
		deleteThin(tx, b.ID)
	}
	dropStored(tx, &b)
	unqueue(tx, &b)
	storeObject(tx, &b, c.To, &c.Object)
	storeStandIn(tx, &b)
	return dst, cluster.OK
}

// MayOffload reports whether a file that uses b wants it in a remote, and no other
// wants it in the cluster or where it is.
func (v View) MayOffload(b *Blob, remote cluster.RemoteID) (wanted bool) {
	owners, known := v.Owners(b)
	if !known || b.Kind == Imported {
		return false
	}
	for _, ino := range owners {
		class, ok := v.LastClass(ino)
		if ok && (class.Remote == 0 || class.Remote == b.Remote) {
			return false
		}
		wanted = wanted || ok && class.Remote == remote
	}
	return wanted
}

// ObjectsDeleted takes blobs off a remote's delete queue.
type ObjectsDeleted struct {
	Remote cluster.RemoteID
	Blobs  []cluster.BlobID
}

// Kind returns KindObjectsDeleted.
func (ObjectsDeleted) Kind() fsm.Kind { return KindObjectsDeleted }

// AppendTo appends the command's encoding to dst.
func (c ObjectsDeleted) AppendTo(dst []byte) []byte {
	return appendBlobIDs(codec.AppendUvarint(dst, uint64(c.Remote)), c.Blobs)
}

func (c *ObjectsDeleted) decode(d *codec.Dec) {
	c.Remote, c.Blobs = cluster.RemoteID(d.Uvarint32()), decodeBlobIDs(d)
}

func applyObjectsDeleted(tx *fsm.Tx, _ *fsm.Envelope, c *ObjectsDeleted, dst []byte) ([]byte, cluster.Errno) {
	for _, id := range c.Blobs {
		if w, known := tx.Writer(id.Writer()); final(id, w, known) {
			tx.Delete(remoteKey(remoteGarbage, c.Remote, uint64(id)))
		}
	}
	return dst, cluster.OK
}

// ObjectGarbage returns up to n entries above after of a remote's delete queue. Their Set is 0.
func (v View) ObjectGarbage(remote cluster.RemoteID, after cluster.BlobID, n int) (page []Garbage) {
	ascendRemote(v.Reader, remoteGarbage, remote, uint64(after), func(id uint64, val []byte) bool {
		g, ok := decodeGarbage(val)
		if !ok {
			damaged("garbage object", id)
		}
		page = append(page, Garbage{Blob: cluster.BlobID(id), Index: g.Index, Time: g.Time})
		return len(page) < n
	})
	return page
}
