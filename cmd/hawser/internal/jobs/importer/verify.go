package importer

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm/volume"
	"github.com/hawserfs/hawser/internal/objstore"
	"github.com/hawserfs/hawser/internal/treewalk"
	"github.com/hawserfs/hawser/vfs/tier"
)

const (
	parallelObjects = 16 // each with a buffer of one blob
	saveEvery       = time.Second
	// maxUnavailable is how many objects in a row must be unavailable to show that the whole remote is.
	maxUnavailable = 2 * parallelObjects
	// corruptRetries is the number of failed attempts after which a corrupt object is no longer
	// downloaded again, until the import is repeated.
	corruptRetries = 3
)

// verify gives checksums to the imported blobs of the tree. It needs no cursor, because it
// skips those that have them. A bad object fails the phase after the others are done,
// but does not keep them from being copied.
func (r *run) verify(ctx context.Context) error {
	workers, workCtx := errgroup.WithContext(ctx)
	workers.SetLimit(parallelObjects)
	v := verifier{run: r, turn: make(chan struct{}, 1)}
	linked := map[cluster.Ino]bool{} // the files with several names that were visited
	walkErr := treewalk.Walk(workCtx, r.Volume.View().ReadDir, treewalk.Dir(r.Root), treewalk.Rules{}, func(n *treewalk.Node) error {
		objects := v.unverified(n.Ino)
		if len(objects) == 0 || linked[n.Ino] {
			return nil
		}
		if a, _ := r.Volume.View().Inode(n.Ino); a.Nlink > 1 {
			linked[n.Ino] = true
		}
		for src, o := range objects {
			workers.Go(func() error { return v.object(workCtx, src, o) })
		}
		return nil
	})
	err := cmp.Or(workers.Wait(), walkErr)
	err = cmp.Or(err, v.flush(ctx))
	if err == nil && v.bad > 0 {
		err = fmt.Errorf("%w (bad objects: %d): repair them in the bucket, then use --refresh", v.firstBad, v.bad)
		err = cmp.Or(r.copyVerified(ctx), err)
	}
	switch {
	case err != nil:
		return err
	case r.Copy:
		if c, _ := r.Volume.View().Conversion(r.Root); c.State != volume.Converting { // an early copy has left objects out
			r.Conversion = 0
		}
		r.Phase = Copying
	default:
		r.Phase = Done
	}
	return nil
}

type verifier struct {
	*run

	// turn guards the fields below and the run's cursor. It is held across a commit, during
	// which a mutex would stop the virtual time of the fault test.
	turn        chan struct{}
	pending     []volume.BlobSums // not committed yet; the cursor counts the objects that they complete
	saved       time.Time
	bad         int
	firstBad    error
	unavailable int // objects in a row
}

// unverified returns a file's blobs without checksums, by object.
func (v *verifier) unverified(file cluster.Ino) map[volume.ObjectSource]unverifiedObject {
	view, found := v.Volume.View(), map[volume.ObjectSource]unverifiedObject{}
	view.Extents(file, 0, cluster.MaxFileSize, func(e *volume.Extent) bool {
		if o, ok := view.Unverified(e.Blob); ok {
			blobs := append(found[o.ObjectSource].blobs, tier.BlobAt{ID: e.Blob, Index: int(o.Offset / cluster.MaxBlob)})
			found[o.ObjectSource] = unverifiedObject{blobs, o.Corrupt}
		}
		return true
	})
	return found
}

type unverifiedObject struct {
	blobs   []tier.BlobAt
	corrupt bool // an earlier read has found that
}

// check downloads an object and returns its checksums, or records that it is corrupt.
func (v *verifier) check(ctx context.Context, src volume.ObjectSource, o unverifiedObject) (objstore.Digest, [][]uint32, error) {
	if o.corrupt && v.Job.Failures >= corruptRetries {
		return objstore.Digest{}, nil, objstore.ErrCorrupt
	}
	ctx = objstore.WithTransfer(ctx, objstore.WaitForThrottling)
	s := v.Downloads.take(src)
	if s == nil {
		var err error
		s, err = tier.NewSummer(ctx, v.Open, src)
		if err != nil {
			return objstore.Digest{}, nil, err
		}
	}
	sums, err := s.Finish(ctx)
	interrupted := errors.Is(err, objstore.ErrUnavailable) || errors.Is(err, context.Canceled)
	if interrupted && s.Digest.Size > cluster.MaxBlob {
		v.Downloads.keep(src, s)
	}
	if errors.Is(err, objstore.ErrCorrupt) {
		commit := func(ctx context.Context, c volume.RecordSums) error { return v.Volume.Commit(ctx, c) }
		err = cmp.Or(tier.RecordSums(ctx, commit, o.blobs, nil), err)
	}
	return s.Digest, sums, err
}

// object verifies an object and counts the result. It returns an error only if the others would fail too.
func (v *verifier) object(ctx context.Context, src volume.ObjectSource, o unverifiedObject) error {
	digest, sums, err := v.check(ctx, src, o)
	ctx = context.WithoutCancel(ctx) // another worker's failure must not leave the record's version unknown
	v.turn <- struct{}{}
	defer func() { <-v.turn }()
	if err == nil {
		err = tier.RecordSums(ctx, v.enqueue, o.blobs, sums)
	}
	if v.unavailable++; !errors.Is(err, objstore.ErrUnavailable) {
		v.unavailable = 0
	}
	if tier.Damaged(err) || errors.Is(err, objstore.ErrDenied) || v.unavailable > 0 && v.unavailable < maxUnavailable {
		if err = fmt.Errorf("object %q: %w", src.Key, err); tier.Damaged(err) {
			v.Report(src.Remote, err)
		}
		v.bad, v.firstBad = v.bad+1, cmp.Or(v.firstBad, err)
		return nil
	}
	if err != nil {
		return err
	}
	if v.Verified += uint64(digest.Size); !digest.Known() {
		v.NoDigest++
	}
	if time.Since(v.saved) < saveEvery {
		return nil
	}
	return v.flush(ctx)
}

// enqueue adds the checksums of a volume.RecordSums to the pending ones.
func (v *verifier) enqueue(ctx context.Context, c volume.RecordSums) error {
	if len(v.pending)+len(c.Blobs) > volume.MaxImportBatch {
		if err := v.flush(ctx); err != nil {
			return err
		}
	}
	v.pending = append(v.pending, c.Blobs...)
	return nil
}

// flush commits the pending checksums with the cursor, so that an interruption cannot separate an
// object from its count. Without any it saves nothing, because only progress may reset the count
// of failures.
func (v *verifier) flush(ctx context.Context) error {
	if len(v.pending) == 0 {
		return nil
	}
	if err := v.saveWith(ctx, v.putWithSums); err != nil {
		return err
	}
	v.pending, v.saved = nil, time.Now()
	return nil
}

// putWithSums is a durable.PutFunc.
func (v *verifier) putWithSums(ctx context.Context, j volume.Job) (volume.Job, error) {
	return v.Volume.PutJobWithSums(ctx, j, v.pending)
}
