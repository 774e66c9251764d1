package tier

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm/volume"
	"github.com/hawserfs/hawser/datastore/bufpool"
	"github.com/hawserfs/hawser/datastore/checksum"
	"github.com/hawserfs/hawser/internal/objstore"
)

const (
	// MaxObjectSize is the size of the largest object that can be imported. It is above S3's limit.
	MaxObjectSize = 50 << 40

	chunksPerBlob = cluster.MaxBlob / volume.ObjectChunk
	commitTimeout = 30 * time.Second
)

// A Summer takes the bytes of an imported object in order. It computes the checksums of the
// object's blobs, and compares the whole with the server's digest.
type Summer struct {
	Digest objstore.Digest

	store objstore.Store
	src   volume.ObjectSource
	check *objstore.Check
	off   int64    // offset of the next byte
	sums  []uint32 // checksum of each chunk; the last one may be unfinished
}

// NewSummer asks the server for the size and digest of an object.
func NewSummer(ctx context.Context, open Opener, src volume.ObjectSource) (*Summer, error) {
	store, err := open(src.Remote)
	if err != nil {
		return nil, err
	}
	digester, ok := store.(objstore.Digester)
	if !ok {
		return nil, fmt.Errorf("the remote has no digests: %w", errors.ErrUnsupported)
	}
	d, err := digester.Digest(ctx, src.Key, src.ETag)
	if err != nil {
		return nil, err
	}
	if d.Size == 0 || d.Size > MaxObjectSize {
		return nil, objstore.ErrChanged
	}
	return &Summer{Digest: d, store: store, src: src, check: d.Check()}, nil
}

func (s *Summer) add(p []byte) {
	for s.check.Add(p); len(p) > 0; {
		at := int(s.off % volume.ObjectChunk)
		if at == 0 {
			s.sums = append(s.sums, 0)
		}
		n, sum := min(len(p), volume.ObjectChunk-at), &s.sums[len(s.sums)-1]
		*sum, p, s.off = checksum.Update(*sum, p[:n]), p[n:], s.off+int64(n)
	}
}

// Finish downloads the bytes that s has not seen, and returns the checksums of each blob.
// It fails with objstore.ErrCorrupt if the data contradicts the digest. After a failed read, it can be called again.
func (s *Summer) Finish(ctx context.Context) ([][]uint32, error) {
	buf := bufpool.Get(int(min(s.Digest.Size, cluster.MaxBlob)))
	defer buf.Release()
	for s.off < s.Digest.Size {
		data := buf.B[:min(s.Digest.Size-s.off, cluster.MaxBlob)]
		if err := s.store.Read(ctx, s.src.Key, s.src.ETag, s.off, data); err != nil {
			return nil, err
		}
		s.add(data)
	}
	if !s.check.Matches() {
		return nil, objstore.ErrCorrupt
	}
	return slices.Collect(slices.Chunk(s.sums, chunksPerBlob)), nil
}

// A BlobAt is an imported blob and its position among the blobs of its object.
type BlobAt struct {
	ID    cluster.BlobID
	Index int
}

// RecordSums commits the checksums of an object's blobs or, if sums is nil, marks them as corrupt.
func RecordSums(ctx context.Context, commit func(context.Context, volume.RecordSums) error, blobs []BlobAt, sums [][]uint32) error {
	for batch := range slices.Chunk(blobs, volume.MaxImportBatch) {
		c := volume.RecordSums{Blobs: make([]volume.BlobSums, len(batch))}
		for i, b := range batch {
			if c.Blobs[i].Blob = b.ID; b.Index < len(sums) {
				c.Blobs[i].Sums = sums[b.Index]
			} else if sums != nil {
				return objstore.ErrChanged
			}
		}
		ctx, cancel := context.WithTimeout(ctx, commitTimeout)
		err := commit(ctx, c)
		cancel()
		if err != nil {
			return fmt.Errorf("record checksums: %w", err)
		}
	}
	return nil
}
