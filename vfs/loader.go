package vfs

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/internal/ioqueue"
	"github.com/hawserfs/hawser/vfs/blobcache"
)

// A blobLoader brings the bytes of a volume's blobs into the cache, from the stores, from a
// remote (remote.go) or from their home (homes.go).
type blobLoader struct {
	*env
	cache  *blobcache.Cache
	gates  *remoteGates
	queues *readQueues

	near neighbours
}

// acquireCached reports whether the read is of one extent that the cache has, and if so
// acquires its parts. Its blob then need not be located.
func (l *blobLoader) acquireCached(rd *reading) bool {
	if len(rd.segs) != 1 || rd.segs[0].blob == 0 {
		return false
	}
	s, first := &rd.segs[0], len(rd.parts)
	parts, ok := l.cache.Lookup(rd.parts, l.cacheKey(s.blob), s.blobOff, s.n)
	if ok {
		rd.parts, s.parts = parts, parts[first:]
	}
	return ok
}

// fetch fills rd.bufs with the bytes of [off, end), which segs describe.
func (l *blobLoader) fetch(r *Request, rd *reading, segs []segment, off, end uint64, b breadth) error {
	defer rd.loads.Wait()
	if err := l.acquire(r, rd, segs, b); err != nil {
		return err
	}
	rd.cold = slices.ContainsFunc(rd.parts, func(p blobcache.Part) bool { return !p.Ready() })
	if rd.traceLoads(segs) {
		defer rd.endLoads(segs)
	}
	if load := rd.last; load != nil {
		rd.last = nil
		load()
	}
	at := off
	for i := range segs {
		s := &segs[i]
		rd.zero(at, s.off-at)
		at = s.end()
		if s.blob == 0 {
			rd.bufs = append(rd.bufs, s.bytes)
			continue
		}
		got := 0
		for j := range s.parts {
			b, err := l.await(r.ctx, s, &s.parts[j])
			if err == nil {
				err = l.verifyImport(r.ctx, s.blob, &s.parts[j])
			}
			if err != nil {
				return l.readError(s, err)
			}
			got += len(b)
			rd.bufs = append(rd.bufs, b)
		}
		if got != int(s.n) {
			return l.readError(s, cluster.EIO)
		}
	}
	rd.zero(at, end-at)
	return nil
}

// acquire waits for the read's turn, acquires the parts of its segments, and starts to load the
// missing ones in parallel. It leaves the last load from a store in rd.last.
func (l *blobLoader) acquire(r *Request, rd *reading, segs []segment, b breadth) error {
	if b == whole && len(segs) > 0 {
		if err := l.loadRest(r, &segs[len(segs)-1]); err != nil {
			return err
		}
	}
	for i := range segs {
		if s := &segs[i]; s.unacquired() {
			s.wide = l.prefetchWhole(r.user(), s) || l.widen(s, b)
			s.direct = r.striped && l.stripedByShard(s)
		}
	}
	turns, err := l.admit(r, segs)
	if err != nil {
		return err
	}
	defer turns.release()
	for i := range segs {
		s := &segs[i]
		if !s.unacquired() {
			continue
		}
		load, start := l.limited(s, l.loadFunc(r.user(), s)), rd.start
		if s.object != nil || s.home != "" { // its loads outlive the read
			start = l.tasks.Go
		}
		first, key := len(rd.parts), l.cacheKey(s.blob)
		rd.parts = l.cacheFor(s).Acquire(rd.parts, key, s.blobLen, s.blobOff, s.n, s.wide, load, turns.at(s.queue).starter(start))
		s.parts = rd.parts[first:]
	}
	return nil
}

// widen reports whether a miss in s loads the rest of its frame.
func (l *blobLoader) widen(s *segment, b breadth) bool {
	return b >= wide || b == packed && l.near.read(l.ID, s.blob, s.blobOff, s.n)
}

func (l *blobLoader) readError(s *segment, err error) error {
	if e, ok := errors.AsType[cluster.Errno](err); ok && (e == cluster.ENOBLOB || e == cluster.EIO) {
		return fmt.Errorf("vfs: blob %v of volume %s: %w", s.blob, l.Name, e)
	}
	return again("reading data", err)
}

// loadFunc returns the function that loads parts of s's blob for a user.
func (l *blobLoader) loadFunc(user ioqueue.User, s *segment) blobcache.Load {
	if s.home != "" {
		return l.homeLoader(user, *s)
	}
	if s.object != nil {
		return l.objectLoader(s)
	}
	c, store := s.location(), s.store
	return func(ctx context.Context, dst []byte, off uint32) error {
		// A Placement has its own timeouts, and a local read is cheaper without a timer.
		return l.cfg.Blobs.FillFrom(ioqueue.WithUser(ctx, user), store, l.ID, c, off, dst)
	}
}
