package importer

import (
	"context"
	"errors"
	"fmt"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm/volume"
	"github.com/hawserfs/hawser/datastore/bufpool"
	"github.com/hawserfs/hawser/internal/objstore"
	"github.com/hawserfs/hawser/vfs/tier"
)

// checksum reads a whole object and returns the checksums of each of its blobs. It fails
// with tier.ErrETag if the data contradicts the ETag.
func (im Importer) checksum(ctx context.Context, src volume.ObjectSource) (sums [][]uint32, d objstore.Digest, _ error) {
	s, err := im.Open(src.Remote)
	if err != nil {
		return nil, d, err
	}
	store, ok := s.(objstore.Digester)
	if !ok {
		return nil, d, fmt.Errorf("the remote has no digests: %w", errors.ErrUnsupported)
	}
	if d, err = store.Digest(ctx, src.Key, src.ETag); err != nil {
		return nil, d, err
	}
	if d.Size == 0 || d.Size > maxObjectSize {
		return nil, d, objstore.ErrChanged
	}
	buf := bufpool.Get(int(min(d.Size, cluster.MaxBlob)))
	defer buf.Release()
	ok, err = d.Matches(&blobReader{next: func() ([]byte, error) {
		off := int64(len(sums)) * cluster.MaxBlob
		data := buf.B[:min(d.Size-off, cluster.MaxBlob)]
		if err := store.Read(ctx, src.Key, src.ETag, off, data); err != nil {
			return nil, err
		}
		sums = append(sums, tier.ChunkSums(data))
		return data, nil
	}})
	if err == nil && !ok {
		return nil, d, tier.ErrETag
	}
	return sums, d, err
}

// A blobReader concatenates the results of next.
type blobReader struct {
	next func() ([]byte, error)
	rest []byte
}

func (r *blobReader) Read(p []byte) (n int, err error) {
	if len(r.rest) == 0 {
		r.rest, err = r.next()
	}
	n = copy(p, r.rest)
	r.rest = r.rest[n:]
	return n, err
}
