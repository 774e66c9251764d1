package importer

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm/volume"
	"github.com/hawserfs/hawser/internal/objstore"
	"github.com/hawserfs/hawser/vfs/tier"
)

const (
	parallelObjects = 16 // each with a buffer of one blob
	saveEvery       = time.Second
)

// verify gives checksums to the imported blobs of the tree. It needs no cursor, because it
// skips those that have them. A bad object fails the phase after the others are done.
func (r *run) verify(ctx context.Context) error {
	workers, workCtx := errgroup.WithContext(ctx)
	workers.SetLimit(parallelObjects)
	v, before := verifier{run: r, workers: workers}, r.Verified
	walkErr := v.walk(workCtx, r.Root)
	err := cmp.Or(workers.Wait(), walkErr)
	if err == nil && v.bad > 0 {
		err = fmt.Errorf("%w (bad objects: %d): repair them in the bucket, then use --refresh", v.firstBad, v.bad)
	}
	switch {
	case err != nil && r.Verified > before: // only progress may reset the count of failures
		return cmp.Or(r.save(ctx), err)
	case err != nil:
		return err
	case r.Copy:
		r.Phase = Copying
	default:
		r.Phase = Done
	}
	return nil
}

type verifier struct {
	*run
	workers *errgroup.Group

	mu       sync.Mutex // also guards the run's cursor
	saved    time.Time
	bad      int
	firstBad error
}

// A blobAt is a blob and its position among the blobs of its object.
type blobAt struct {
	id    cluster.BlobID
	index int
}

func (v *verifier) walk(ctx context.Context, dir cluster.Ino) error {
	return v.eachEntry(ctx, dir, func(e volume.Dirent) error {
		if e.Type == cluster.TypeDirectory {
			return v.walk(ctx, e.Ino)
		}
		for src, blobs := range unverified(v.Volume.View(), e.Ino) {
			v.workers.Go(func() error { return v.object(ctx, src, blobs) })
		}
		return ctx.Err()
	})
}

func unverified(v volume.View, file cluster.Ino) map[volume.ObjectSource][]blobAt {
	found := map[volume.ObjectSource][]blobAt{}
	v.Extents(file, 0, cluster.MaxFileSize, func(e *volume.Extent) bool {
		if o, ok := v.Unverified(e.Blob); ok {
			found[o.ObjectSource] = append(found[o.ObjectSource], blobAt{e.Blob, int(o.Offset / cluster.MaxBlob)})
		}
		return true
	})
	return found
}

// object verifies an object and counts the result.
func (v *verifier) object(ctx context.Context, src volume.ObjectSource, blobs []blobAt) error {
	sums, digest, err := v.checksum(ctx, src)
	if err == nil || errors.Is(err, tier.ErrETag) {
		err = cmp.Or(v.recordSums(ctx, blobs, sums), err)
	}
	v.mu.Lock()
	defer v.mu.Unlock()
	if tier.Damaged(err) {
		err = fmt.Errorf("object %q: %w", src.Key, err)
		v.Report(src.Remote, err)
		v.bad, v.firstBad = v.bad+1, cmp.Or(v.firstBad, err)
		return nil
	}
	if err != nil {
		return err
	}
	if v.Verified += uint64(digest.Size); !digest.Known {
		v.NoDigest++
	}
	if time.Since(v.saved) < saveEvery {
		return nil
	}
	v.saved = time.Now()
	return v.save(context.WithoutCancel(ctx)) // another worker's failure must not leave the record's version unknown
}

// recordSums commits the checksums of blobs or, if sums is nil, marks them as corrupt.
func (v *verifier) recordSums(ctx context.Context, blobs []blobAt, sums [][]uint32) error {
	for batch := range slices.Chunk(blobs, volume.MaxImportBatch) {
		c := volume.RecordSums{Blobs: make([]volume.BlobSums, len(batch))}
		for i, b := range batch {
			if c.Blobs[i].Blob = b.id; b.index < len(sums) {
				c.Blobs[i].Sums = sums[b.index]
			} else if sums != nil {
				return objstore.ErrChanged
			}
		}
		ctx, cancel := context.WithTimeout(ctx, commitTimeout)
		err := v.Volume.Commit(ctx, c)
		cancel()
		if err != nil {
			return fmt.Errorf("record checksums: %w", err)
		}
	}
	return nil
}
