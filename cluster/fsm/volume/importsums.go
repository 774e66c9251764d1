package volume

import (
	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm"
	"github.com/hawserfs/hawser/cluster/fsm/codec"
)

// RecordSums stores the result of verifying imported blobs. It skips a blob that is gone,
// was copied, or already has checksums. It needs no fence, because a blob's bytes never change.
type RecordSums struct {
	Blobs []BlobSums
	// Progress, if not nil, is executed too, so that a job counts exactly what it has verified.
	// The command then has its result, and fails with it.
	Progress *PutJob
}

// BlobSums are the Object.Sums of a blob. Without any, the blob becomes Object.Corrupt.
type BlobSums struct {
	Blob cluster.BlobID
	Sums []uint32
}

// Kind returns KindRecordSums.
func (RecordSums) Kind() fsm.Kind { return KindRecordSums }

// AppendTo appends the command's encoding to dst.
func (c RecordSums) AppendTo(dst []byte) []byte {
	dst = codec.AppendUvarint(dst, uint64(len(c.Blobs)))
	for _, b := range c.Blobs {
		dst = appendSums(codec.AppendUint64(dst, uint64(b.Blob)), b.Sums)
	}
	if c.Progress != nil {
		dst = c.Progress.AppendTo(append(dst, byte(optionProgress)))
	}
	return dst
}

func (c *RecordSums) decode(d *codec.Dec) {
	for range decodeImportCount(d) {
		c.Blobs = append(c.Blobs, BlobSums{cluster.BlobID(d.Uint64()), decodeSums(d)})
	}
	if optionProgress.take(d) {
		c.Progress = new(PutJob)
		c.Progress.decode(d)
	}
}

func applyRecordSums(tx *fsm.Tx, env *fsm.Envelope, c *RecordSums, dst []byte) ([]byte, cluster.Errno) {
	for _, x := range c.Blobs {
		o, ok := View{Reader: tx}.Unverified(x.Blob)
		if !ok {
			continue
		}
		if o.Sums = x.Sums; !o.valid() {
			return dst, cluster.EINVAL
		}
		tx.Set(remoteKey(remoteObject, o.Remote, uint64(x.Blob)), optionCorrupt.appendIf(appendObject(nil, &o), len(o.Sums) == 0))
	}
	if c.Progress != nil {
		return applyPutJob(tx, env, c.Progress, dst)
	}
	return dst, cluster.OK
}

// Unverified returns the object of a blob if that is imported and has no checksums.
func (v View) Unverified(id cluster.BlobID) (Object, bool) {
	b, _ := v.Blob(id)
	if b.Kind != Imported {
		return Object{}, false
	}
	o, ok := v.Object(&b)
	return o, ok && len(o.Sums) == 0
}
