package scrub

import (
	"cmp"
	"context"
	"slices"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/datastore/segment"
)

// The keys of many writers and volumes are interleaved on a disk, so reading in key order would cost a
// seek for each copy. A pass therefore has two parts. It first reads the copies in the order of the log,
// up to the place where the log ended when the pass began. A copy that compaction moves beyond that
// place is verified by the move. The pass then compares the index with the Catalog, in key order,
// and reads only the copies that differ.
//
// The index is sorted by key. Each scan of it yields a window: the next copies in the log. The window
// grows with the store, so that the number of scans does not.

const (
	scansPerPass = 128
	// pagesPerWindow times Config.Page is the least number of copies in a window.
	pagesPerWindow = 256
	// maxWindows bounds the windows in memory. Each concurrent pass needs one.
	maxWindows = 4
)

// A Span is the part of a store's log that a pass has yet to read. It is zero before the first step.
type Span struct {
	After segment.Place `json:"after"`
	UpTo  segment.Place `json:"up_to"`
}

// exhausted is the Span of a pass that has read all its copies.
var exhausted = Span{After: 1, UpTo: 1}

type placedKey struct {
	place segment.Place
	key   cluster.BlobKey
}

// advance takes the next step of a pass. A pass that has begun in key order continues so. troubled
// reports whether a copy is a known problem.
func (s *Scrubber) advance(ctx context.Context, unread Span, after cluster.BlobKey, troubled func(cluster.BlobKey) bool) (Result, error) {
	store, isLog := s.cfg.Store.(logStore)
	begunByKey := unread == (Span{}) && after != (cluster.BlobKey{})
	switch {
	case !isLog || begunByKey:
		return s.Step(ctx, after)
	case unread == exhausted:
		r, err := s.stepByKey(ctx, after, false)
		r.Unread = exhausted
		return r, err
	}
	return s.stepByPlace(ctx, store, unread, troubled)
}

// stepByPlace reads the next copies of the log.
func (s *Scrubber) stepByPlace(ctx context.Context, store logStore, unread Span, troubled func(cluster.BlobKey) bool) (r Result, err error) {
	r.Unread = unread
	window := s.windows.take(unread)
	if len(window) == 0 {
		if window, r.Unread.UpTo, err = s.nextWindow(ctx, store, unread); err != nil {
			return Result{Unread: unread}, err
		}
	}
	read := 0
	for ; read < min(len(window), s.cfg.Page) && int64(r.Bytes) < s.cfg.Bytes; read++ {
		next := window[read]
		if err := s.readCopy(ctx, &r, next.key, troubled(next.key)); err != nil {
			s.windows.put(unread, window) // the step will be repeated
			return r, err
		}
		r.Unread.After = next.place
	}
	if r.Unread.After >= r.Unread.UpTo {
		r.Unread = exhausted
	}
	s.windows.put(r.Unread, window[read:])
	return r, nil
}

// readCopy verifies a copy's own checksums. A known problem ends only if the copy also matches its record.
func (s *Scrubber) readCopy(ctx context.Context, r *Result, key cluster.BlobKey, troubled bool) error {
	if !troubled {
		return s.look(ctx, r, key, nil)
	}
	info, err := s.cfg.Store.Verify(ctx, key)
	if err != nil {
		return s.look(ctx, r, key, nil)
	}
	r.Copies++
	r.Bytes += uint64(info.Len)
	// The second part of the pass reports a mismatch, or the failure of the Catalog.
	w, wanted, err := s.cfg.Catalog.Lookup(ctx, s.cfg.ID, key, false)
	if err == nil && (!wanted || w.matches(info)) {
		r.Well = append(r.Well, key)
	}
	return nil
}

// nextWindow scans the index. It returns the first copies of a span in order, and the place of the span's last copy.
func (s *Scrubber) nextWindow(ctx context.Context, store logStore, unread Span) (window []placedKey, last segment.Place, err error) {
	least := s.cfg.Page * pagesPerWindow
	size := max(least, int(store.RecentUsage().Blobs/scansPerPass))
	end := cmp.Or(unread.UpTo, ^segment.Place(0))
	limit := end // no later place can be in the window
	trim := func() {
		slices.SortFunc(window, func(a, b placedKey) int { return cmp.Compare(a.place, b.place) })
		if len(window) > size {
			window = window[:size]
			limit = window[size-1].place
		}
	}
	var after cluster.BlobKey
	for listed := least; listed == least; {
		listed = 0
		err := store.Places(after, func(key cluster.BlobKey, place segment.Place) bool {
			if place <= end {
				last = max(last, place)
			}
			if place > unread.After && place <= limit {
				window = append(window, placedKey{place: place, key: key})
			}
			after = key
			listed++
			return listed < least
		})
		if err := cmp.Or(err, ctx.Err()); err != nil {
			return nil, 0, err
		}
		if len(window) >= 2*size {
			trim()
		}
	}
	trim()
	return slices.Clone(window), last, nil // the clone has no spare capacity
}

// windows keeps the rest of each pass's window until the pass's next step.
type windows struct{ of map[Span][]placedKey }

func (w *windows) take(unread Span) []placedKey {
	window := w.of[unread]
	delete(w.of, unread)
	return window
}

func (w *windows) put(unread Span, window []placedKey) {
	if len(window) == 0 || unread == (Span{}) {
		return
	}
	if w.of == nil || len(w.of) == maxWindows { // some passes were probably abandoned
		w.of = map[Span][]placedKey{}
	}
	w.of[unread] = window
}
