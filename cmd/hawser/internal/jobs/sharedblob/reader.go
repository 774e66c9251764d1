package sharedblob

import (
	"context"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm/volume"
	"github.com/hawserfs/hawser/datastore/bufpool"
)

// A Reader reads the files of one batch. They usually fill the blobs that they share, so
// it reads such a blob once, and not once for each file. It is not safe for concurrent use.
type Reader struct {
	View volume.View
	// Part fills dst from an offset of a blob.
	Part func(ctx context.Context, id cluster.BlobID, off uint32, dst []byte) error
	// Budget is how many more bytes it may read as whole blobs.
	Budget uint64

	blobs map[cluster.BlobID]*bufpool.Buffer // nil for a blob that is read in parts
}

// Read has the same effect as Part.
func (r *Reader) Read(ctx context.Context, id cluster.BlobID, off uint32, dst []byte) error {
	whole, known := r.blobs[id]
	if !known {
		if r.blobs == nil {
			r.blobs = map[cluster.BlobID]*bufpool.Buffer{}
		}
		whole = r.readWhole(ctx, id, len(dst))
		r.blobs[id] = whole
	}
	if whole == nil || int(off)+len(dst) > len(whole.B) {
		return r.Part(ctx, id, off, dst)
	}
	copy(dst, whole.B[off:])
	return nil
}

// readWhole returns a blob of which so many bytes are needed now, or nil if that is not worth it.
// It also returns nil after an error, because the needed part may be intact.
func (r *Reader) readWhole(ctx context.Context, id cluster.BlobID, needed int) *bufpool.Buffer {
	b, _ := r.View.Blob(id)
	if int(b.Len) <= 2*needed || uint64(b.Len) > r.Budget {
		return nil
	}
	r.Budget -= uint64(b.Len)
	whole := bufpool.Get(int(b.Len))
	if r.Part(ctx, id, 0, whole.B) != nil {
		return nil // the read may still write to the buffer
	}
	return whole
}

// Close releases the reader's memory.
func (r *Reader) Close() {
	for _, whole := range r.blobs {
		whole.Release()
	}
	r.blobs = nil
}
