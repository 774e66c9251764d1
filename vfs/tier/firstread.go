package tier

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm"
	"github.com/hawserfs/hawser/cluster/fsm/volume"
	"github.com/hawserfs/hawser/datastore/bufpool"
	"github.com/hawserfs/hawser/internal/objstore"
	"github.com/hawserfs/hawser/internal/wait"
)

// The limits of FirstReads.
const (
	maxFirstReads = 1024      // objects; the one that was read least recently is forgotten
	maxSpans      = 1024      // separate ranges read from one object
	maxEarly      = 128 << 20 // bytes that wait for earlier ones, of all objects
	maxBacklog    = 64 << 20  // bytes that arrived in order and wait to be hashed, of all objects
	// earlyReach is how far ahead of the ordered bytes others may wait. It covers read-ahead.
	earlyReach = 96 << 20
	// earlyAge is how long an object may be idle before others take its memory.
	earlyAge = 10 * time.Second
	// digestWait is how long a read waits for a digest, which takes a request for each part.
	digestWait = 500 * time.Millisecond
)

// FirstReads verifies imported objects from the reads of clients. When a node's clients have
// read every byte of an object, it compares them with the server's digest and records their
// checksums. A mismatch fails the read that completes the object, and marks the object corrupt.
//
// A digest needs the bytes in order, so those that arrive early wait in memory. If they do
// not fit, they are downloaded again once all have been read.
//
// Each object is hashed by a background task, which holds no lock meanwhile. A read waits for that
// task only if it completes the object, or if the tasks are more than maxBacklog behind.
// FirstReads is safe for concurrent use.
type FirstReads struct {
	Reader // serves the reads themselves
	// OpenForJob opens the store for digests and repeated downloads.
	OpenForJob Opener
	Commit     func(context.Context, cluster.VolumeID, fsm.Body) error
	// Go runs a task in the background, under a context that ends when the node stops.
	Go func(func(context.Context))

	early, backlog atomic.Int64 // bytes

	mu      sync.Mutex // taken before that of a firstRead, never after
	objects map[firstReadKey]*firstRead
	swept   time.Time
}

type firstReadKey struct {
	volume cluster.VolumeID
	volume.ObjectSource
}

type span struct{ off, end int64 }

// A firstRead is the state of one object.
type firstRead struct {
	key  firstReadKey
	used time.Time     // guarded by FirstReads.mu
	have chan struct{} // closed when the request for the digest has ended

	mu     sync.Mutex
	spans  []span // the ranges read so far, sorted and disjoint
	blobs  map[BlobAt]bool
	early  map[int64]heldRead // by offset
	asked  bool               // the digest was requested
	summer *Summer            // nil until the digest is known, and after the end
	ended  bool
	err    error // set on a mismatch

	queue   []heldRead // the reads to hash next, without gaps
	ordered int64      // the end of the bytes that have entered queue
	// hashing is nil unless a task works on queue. That task alone may add to summer. It closes
	// the channel after each read.
	hashing chan struct{}
}

// A heldRead is a copy of the bytes of a read.
type heldRead struct {
	off     int64
	buf     *bufpool.Buffer
	account *atomic.Int64 // counts the bytes until release
}

func holdRead(account *atomic.Int64, off int64, data []byte) heldRead {
	h := heldRead{off, bufpool.Get(len(data)), account}
	account.Add(int64(copy(h.buf.B, data)))
	return h
}

func (h heldRead) end() int64 { return h.off + int64(len(h.buf.B)) }

func (h heldRead) release() {
	h.account.Add(-int64(len(h.buf.B)))
	h.buf.Release()
}

// ObserveRead implements vfs.ObjectReader.
func (f *FirstReads) ObserveRead(ctx context.Context, v cluster.VolumeID, blob cluster.BlobID, o *volume.Object, off uint32, data []byte) error {
	r := f.object(firstReadKey{v, o.ObjectSource})
	// The response with the digest says where the object ends. A read that may be the last waits for it.
	if f.add(r, BlobAt{blob, int(o.Offset / cluster.MaxBlob)}, int64(o.Offset)+int64(off), data) {
		select {
		case <-r.have:
		case <-time.After(digestWait):
		case <-ctx.Done():
			return failure{cluster.EAGAIN, ctx.Err()}
		}
	}
	for {
		step, err := f.stepToAwait(r)
		if step == nil {
			return err
		}
		select {
		case <-step:
		case <-ctx.Done():
			return failure{cluster.EAGAIN, ctx.Err()}
		}
	}
}

// stepToAwait returns the channel for which a read must wait, or else the result of the read.
func (f *FirstReads) stepToAwait(r *firstRead) (<-chan struct{}, error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.hashing != nil && (r.complete() || f.backlog.Load() > maxBacklog) {
		return r.hashing, nil
	}
	return nil, r.err
}

// complete reports whether every byte has been read. r.summer must not be nil.
func (r *firstRead) complete() bool { return r.spans[0] == span{0, r.summer.Digest.Size} }

func (f *FirstReads) object(key firstReadKey) *firstRead {
	f.mu.Lock()
	defer f.mu.Unlock()
	now := time.Now()
	if f.early.Load() > maxEarly/2 && now.Sub(f.swept) > earlyAge {
		f.swept = now
		for _, r := range f.objects {
			if now.Sub(r.used) > earlyAge {
				f.release(r, false)
			}
		}
	}
	r := f.objects[key]
	if r == nil {
		f.makeRoom()
		r = &firstRead{key: key, have: make(chan struct{}), blobs: map[BlobAt]bool{}, early: map[int64]heldRead{}}
		f.objects[key] = r
	}
	r.used = now
	return r
}

func (f *FirstReads) makeRoom() {
	if f.objects == nil {
		f.objects = map[firstReadKey]*firstRead{}
	}
	if len(f.objects) < maxFirstReads {
		return
	}
	var oldest *firstRead
	for _, r := range f.objects {
		if oldest == nil || r.used.Before(oldest.used) {
			oldest = r
		}
	}
	f.release(oldest, true)
	delete(f.objects, oldest.key)
}

// release frees the bytes that wait, and ends the verification if end is set. That of an object
// which only remains to be hashed continues, because a read waits for its result.
func (f *FirstReads) release(r *firstRead, end bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.dropEarly()
	finishing := r.hashing != nil && r.complete()
	r.ended = r.ended || end && !finishing
}

func (r *firstRead) dropEarly() {
	for _, h := range r.early {
		h.release()
	}
	clear(r.early)
}

// forget lets later reads start again.
func (f *FirstReads) forget(r *firstRead) {
	f.release(r, true)
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.objects[r.key] == r {
		delete(f.objects, r.key)
	}
}

// add takes the bytes of a read. It reports whether they may have completed an object whose digest is on its way.
func (f *FirstReads) add(r *firstRead, blob BlobAt, off int64, data []byte) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.ended {
		return false
	}
	r.blobs[blob] = true
	r.cover(span{off, off + int64(len(data))})
	switch end := off + int64(len(data)); {
	case end <= r.ordered:
	case r.summer != nil && off <= r.ordered:
		r.enqueue(holdRead(&f.backlog, off, data))
	case off < r.ordered+earlyReach && f.early.Load()+int64(len(data)) <= maxEarly:
		r.keepEarly(holdRead(&f.early, off, data))
	}
	f.advance(r)
	// A reader of only the header costs no further request.
	if first := r.spans[0]; !r.asked && first.off == 0 && first.end >= cluster.MaxBlob {
		r.asked = true
		f.Go(func(ctx context.Context) { f.fetchDigest(ctx, r) })
	}
	return r.asked && r.summer == nil && len(r.spans) == 1
}

// enqueue queues a read that begins within the ordered bytes, or at their end.
func (r *firstRead) enqueue(h heldRead) {
	r.queue, r.ordered = append(r.queue, h), max(r.ordered, h.end())
}

// keepEarly keeps h, or an earlier read at the same offset if that is longer.
func (r *firstRead) keepEarly(h heldRead) {
	if old, ok := r.early[h.off]; ok {
		if old.end() > h.end() {
			h, old = old, h
		}
		old.release()
	}
	r.early[h.off] = h
}

// cover adds s to the spans, unless there are too many.
func (r *firstRead) cover(s span) {
	i, _ := slices.BinarySearchFunc(r.spans, s.off, func(x span, off int64) int { return cmp.Compare(x.end, off) })
	j := i
	for ; j < len(r.spans) && r.spans[j].off <= s.end; j++ {
		s = span{min(s.off, r.spans[j].off), max(s.end, r.spans[j].end)}
	}
	if j > i || len(r.spans) < maxSpans {
		r.spans = slices.Replace(r.spans, i, j, s)
	}
}

func (f *FirstReads) fetchDigest(ctx context.Context, r *firstRead) {
	defer close(r.have)
	summer, err := NewSummer(ctx, f.OpenForJob, r.key.ObjectSource)
	if err != nil { // the remote's own tracker reports a failure that lasts
		f.forget(r)
		return
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	r.summer = summer
	f.advance(r)
}

// advance has the bytes hashed that are now in order. Once there are no more, it finishes an
// object that has been read in full. The caller holds r.mu.
func (f *FirstReads) advance(r *firstRead) {
	s := r.summer
	if s == nil || r.ended {
		return
	}
	for progress := true; progress; {
		progress = false
		for off, h := range r.early {
			if off <= r.ordered {
				r.enqueue(h)
				delete(r.early, off)
				progress = true
			}
		}
	}
	switch {
	case r.hashing != nil:
	case len(r.queue) > 0:
		r.hashing = make(chan struct{})
		f.Go(func(context.Context) { f.hash(r, s) })
	case r.complete():
		r.ended, r.summer = true, nil
		r.dropEarly()
		if s.off == s.Digest.Size && !s.check.Matches() {
			r.err = failure{cluster.EIO, mismatch(r.key.Key)}
		}
		f.Go(func(ctx context.Context) { f.record(ctx, r, s) })
	}
}

// hash adds the reads in r.queue to s, until there are none.
func (f *FirstReads) hash(r *firstRead, s *Summer) {
	for {
		h, ok := f.nextToHash(r)
		if !ok {
			return
		}
		s.add(h.buf.B[min(s.off, h.end())-h.off:])
		h.release()
	}
}

// nextToHash wakes the reads that wait, and takes the first read from r.queue. If there is none,
// the hashing task has ended.
func (f *FirstReads) nextToHash(r *firstRead) (heldRead, bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	close(r.hashing)
	if len(r.queue) == 0 {
		r.hashing = nil
		f.advance(r)
		return heldRead{}, false
	}
	h := r.queue[0]
	r.queue, r.hashing = slices.Delete(r.queue, 0, 1), make(chan struct{})
	return h, true
}

func mismatch(key string) error {
	return fmt.Errorf("object %q: %w; clients have read it, and caches may hold wrong bytes: unseal the dataset, remove the file and refresh", key, objstore.ErrCorrupt)
}

// record commits the outcome. Until then, r keeps failing the reads of a corrupt object.
func (f *FirstReads) record(ctx context.Context, r *firstRead, s *Summer) {
	sums, err := s.Finish(ctx)
	corrupt := errors.Is(err, objstore.ErrCorrupt)
	if corrupt {
		f.report(r.key.Remote, mismatch(r.key.Key))
	}
	if err == nil || corrupt {
		var blobs []BlobAt
		for b := range r.blobs { // nothing changes them after the end
			blobs = append(blobs, b)
		}
		err = RecordSums(ctx, func(ctx context.Context, c volume.RecordSums) error { return f.Commit(ctx, r.key.volume, c) }, blobs, sums)
	}
	if corrupt { // reads that looked the object up before the commit must fail too
		wait.Sleep(ctx, commitTimeout)
	}
	if err == nil || !corrupt { // after a failure, the next complete read tries again
		f.forget(r)
	}
}
