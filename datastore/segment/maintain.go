package segment

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/hawserfs/hawser/cluster"
)

const (
	reclaimEvery = 10 * time.Second
	reclaimBytes = 64 << 20 // dead bytes that trigger reclamation at once
	maxHoles     = 1 << 16  // holes punched by one Reclaim
)

// wakeUp wakes the maintenance goroutine.
func (s *Store) wakeUp() {
	s.wake.Notify()
}

// maintain is the store's maintenance goroutine.
func (s *Store) maintain() {
	defer s.stopped.Done()
	defer s.saveRetirement()
	timer := time.NewTimer(0)
	defer timer.Stop()
	last := time.Now()
	for {
		select {
		case <-s.stop:
			return
		case <-timer.C:
		case <-s.wake:
		case result := <-s.reopenRequests:
			result <- s.reopenOnRequest()
		}
		s.saveRetirement()
		s.failIfDeleted() // a busy disk is not probed
		if s.mayReturn() {
			s.reviewFailure()
		}
		if s.Failed() == nil && (s.indexing.corrupt.Load() || s.Rebuilding()) {
			s.rebuild()
		}
		if s.state() == stateServing {
			s.upkeep(time.Since(last) >= reclaimEvery)
			if time.Since(last) >= reclaimEvery {
				last = time.Now()
			}
		}
		if s.mayReturn() || s.noInodes() {
			timer.Reset(probeAfter)
		} else {
			timer.Reset(reclaimEvery)
		}
	}
}

// upkeep prepares a segment, flushes the index and reclaims space. Only if due is set does it
// renew stamps, compact segments and reclaim small amounts.
func (s *Store) upkeep(due bool) {
	s.checkInodes()
	if err := s.Prepare(); err != nil && !s.noInodes() {
		s.log.Warn("failed to prepare a spare segment", "err", err)
	}
	if no := s.applied.Load(); no != s.flushed && s.idx.flushError() == nil {
		// Flush after each segment, so that the next Open has little to replay.
		s.flushed = no
		if _, err := s.idx.db.AsyncFlush(); err != nil {
			s.log.Warn("failed to flush the index", "err", err)
		}
	}
	if due && s.mayWrite() == nil {
		if err := s.punchTails(); err != nil {
			s.log.Warn("failed to free the unused end of a segment", "err", err)
		}
		s.restamp()
		if _, err := s.compact(); err != nil {
			s.log.Warn("failed to move the blobs of a nearly empty segment", "err", err)
		}
	}
	if due || !s.noInodes() && (s.dead.Load() >= reclaimBytes || s.short()) {
		if _, err := s.Reclaim(); err != nil {
			s.log.Warn("failed to reclaim space", "err", err)
		}
	}
}

// punchTails frees the unused ends of the segments that have become full since the store was loaded. It leaves other
// segments alone, because records that can be salvaged may follow a damaged one at which a load has stopped.
func (s *Store) punchTails() error {
	s.maintainMu.Lock()
	defer s.maintainMu.Unlock()
	for g := s.takeTail(); g != nil; g = s.takeTail() {
		f, err := s.openSegment(g.no)
		if err != nil {
			return err
		}
		err = f.punch(g.end, s.segSize-g.end)
		f.drop()
		if err != nil && err != errNoHoles {
			return err
		}
		s.account(g.no, func(*seg) { s.unstamped[g.no] = true })
	}
	return nil
}

// takeTail returns the next segment for punchTails, or nil. The index must have passed it, so that no replay
// makes it the active segment again.
func (s *Store) takeTail() *seg {
	s.mu.Lock()
	defer s.mu.Unlock()
	for len(s.tails) > 0 && s.tails[0].no < s.applied.Load() {
		g := s.tails[0]
		s.tails = s.tails[1:]
		if s.segs[g.no] == g && g.end < s.segSize {
			return g
		}
	}
	return nil
}

// short reports whether space could run out soon, and reclaiming may help.
func (s *Store) short() bool {
	if s.dead.Load() == 0 {
		return false
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.next == nil
}

// Prepare creates the next segment in advance, so that no put waits for it. It does nothing if
// there is no space.
func (s *Store) Prepare() error {
	if err := s.enter(); err != nil {
		return nil
	}
	defer s.leave()
	if err := s.prepare(false); err != nil && !errors.Is(err, cluster.ENOSPC) {
		return err
	}
	return nil
}

// Reclaim frees the space of deleted blobs and returns the number of bytes. It frees segments
// without live records, and punches holes in the others. It first makes the index durable, so
// that nothing refers to that space. If the disk is too full for that, Reclaim frees what it
// safely can and returns ENOSPC; a later call completes the work.
func (s *Store) Reclaim() (int64, error) {
	if err := s.enter(); err != nil {
		return 0, err
	}
	defer s.leave()
	s.maintainMu.Lock()
	defer s.maintainMu.Unlock()
	if err := s.Failed(); err != nil {
		return 0, err
	}
	w, err := s.reclaimable()
	if err != nil || len(w.segs) == 0 {
		return 0, err
	}
	if err := s.flushIndex(); outOfSpace(err) {
		return 0, errors.Join(s.ioError("flushing the index", err), s.punchDeadBlobs(w))
	} else if err != nil {
		return 0, fmt.Errorf("segment: index: %w", err)
	}
	var freed int64
	for _, g := range w.order() {
		if err := s.reclaimSegment(g); err != nil {
			return freed, err
		}
		freed += g.dead
	}
	return freed, s.forget(w)
}

// punchDeadBlobs frees space for an index that cannot be flushed. The durable
// index may still list these blobs, so every tombstone and segment stays: replay
// after a crash deletes the blobs again.
func (s *Store) punchDeadBlobs(w *reclaim) error {
	for _, g := range w.order() {
		g.whole = false
		if err := s.reclaimSegment(g); err != nil {
			return err
		}
	}
	return nil
}

// A reclaim lists the space that one call of Reclaim frees.
type reclaim struct {
	holes []span
	tombs []span // tombstones whose holes are all in holes
	segs  map[uint32]*reclaimSeg
}

type reclaimSeg struct {
	no    uint32
	seg   *seg
	holes []span
	dead  int64 // bytes of holes
	tombs int64
	whole bool // the whole segment can be freed
}

// order sorts the segments so that no tombstone disappears before the records that it deletes,
// which a rebuild of the index would otherwise resurrect. Holes are punched first. Whole
// segments follow, oldest first, because a tombstone is never in an older segment than its
// records.
func (w *reclaim) order() []*reclaimSeg {
	return slices.SortedFunc(maps.Values(w.segs), func(a, b *reclaimSeg) int {
		if a.whole != b.whole {
			if a.whole {
				return 1
			}
			return -1
		}
		return cmp.Compare(a.no, b.no)
	})
}

// reclaimable collects the space that can be freed now.
func (s *Store) reclaimable() (*reclaim, error) {
	w := &reclaim{segs: map[uint32]*reclaimSeg{}}
	snap := s.idx.db.newSnapshot()
	defer snap.Close()
	of := func(no uint32) *reclaimSeg {
		g := w.segs[no]
		if g == nil {
			s.mu.Lock()
			g = &reclaimSeg{no: no, seg: s.segs[no]}
			s.mu.Unlock()
			w.segs[no] = g
		}
		return g
	}
	all := true
	errEnough := errors.New("enough")
	err := each(snap, keyHole, func(k, v []byte) error {
		if len(w.holes) == maxHoles {
			all = false
			return errEnough
		}
		h := parseSpan(k, v)
		w.holes = append(w.holes, h)
		g := of(h.seg)
		g.holes = append(g.holes, h)
		g.dead += h.n
		return nil
	})
	if err != nil && err != errEnough {
		return nil, err
	}
	if all {
		err := each(snap, keyTomb, func(k, v []byte) error {
			t := parseSpan(k, v)
			w.tombs = append(w.tombs, t)
			of(t.seg).tombs += t.n
			return nil
		})
		if err != nil {
			return nil, err
		}
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	for no, g := range s.sparse {
		// A segment that the index has passed receives no more records.
		if no >= s.applied.Load() || g.live != 0 || g.kept {
			continue
		}
		r := w.segs[no]
		if r == nil && g.dead == 0 && g.tombs == 0 {
			r = &reclaimSeg{no: no, seg: g}
			w.segs[no] = r
		}
		if r != nil {
			r.whole = g.dead == r.dead && g.tombs == r.tombs
		}
	}
	return w, nil
}

// reclaimSegment punches a segment's holes, durably, or marks it as free.
func (s *Store) reclaimSegment(r *reclaimSeg) error {
	if r.seg == nil || !r.whole && len(r.holes) == 0 {
		return nil
	}
	f, err := s.openSegment(r.no)
	if err != nil {
		return s.ioError("opening a segment", err)
	}
	defer f.drop()
	if r.whole {
		var h [Align]byte
		encodeSegmentHeader(h[:], freeMagic, r.seg.no, &s.super.uuid)
		if err := f.write(0, h[:]); err != nil {
			return s.ioError("freeing a segment", err)
		}
	} else {
		for _, h := range r.holes {
			if err := s.punch(f, h); err != nil {
				return s.ioError("punching a hole", err)
			}
		}
	}
	if err := f.Sync(); err != nil {
		return s.fail("fsync", err)
	}
	return nil
}

// punch replaces a dead record with a hole, or with a pad record if the file system has no
// holes.
func (s *Store) punch(f *file, h span) error {
	if !s.noHoles.Load() {
		err := f.punch(h.off, h.n)
		if err != errNoHoles {
			return err
		}
		s.noHoles.Store(true)
		s.log.Warn("the file system cannot punch holes: only whole segments are reclaimed")
	}
	// The pad has sequence number 0, so that it does not invalidate the records after it.
	r := record{kind: kindPad, head: h.n, seg: h.seg, off: h.off}
	var b [Align]byte
	r.encode(b[:], &s.super.uuid, nil)
	return f.write(h.off, b[:])
}

// forget removes reclaimed space from the index and the segments' counters.
func (s *Store) forget(w *reclaim) error {
	b := s.idx.db.newBatch()
	defer b.Close()
	for _, h := range w.holes {
		if err := b.deleteSpan(keyHole, h); err != nil {
			return err
		}
	}
	for _, t := range w.tombs {
		if err := b.deleteSpan(keyTomb, t); err != nil {
			return err
		}
	}
	for no, r := range w.segs {
		if r.whole {
			if err := b.deleteSealed(no); err != nil {
				return err
			}
		}
	}
	if err := b.commit(); err != nil {
		return s.fail("index", err)
	}
	for _, r := range w.segs {
		s.dead.Add(-r.dead)
	}
	// These holes need not be durable, because replaying an obsolete tombstone is harmless.
	err := s.punchTombstones(w)
	for _, r := range w.segs {
		if r.seg == nil {
			continue
		}
		s.account(r.no, func(g *seg) {
			g.dead -= r.dead
			g.tombs -= r.tombs
			g.holes += r.dead + r.tombs
			s.unstamped[g.no] = true
		})
		if r.whole {
			s.retire(r.seg)
		}
	}
	return err
}

// punchTombstones frees the obsolete tombstones in segments that stay in the log.
func (s *Store) punchTombstones(w *reclaim) error {
	for _, t := range w.tombs {
		if r := w.segs[t.seg]; r.seg == nil || r.whole {
			continue
		}
		f, err := s.openSegment(t.seg)
		if err == nil {
			err = s.punch(f, t)
			f.drop()
		}
		if err != nil {
			return s.ioError("punching a hole", err)
		}
	}
	return nil
}

// retire takes a free segment out of the log. It does not hold mu while it waits for the disk.
func (s *Store) retire(g *seg) {
	s.makeMu.Lock() // a put that needs a segment must not miss this one
	defer s.makeMu.Unlock()
	s.mu.Lock()
	delete(s.segs, g.no)
	delete(s.unstamped, g.no)
	s.untally(g)
	surplus := len(s.free) >= maxFree || s.over(s.segSize)
	s.mu.Unlock()
	defer s.files.remove(g.no)
	from := s.segmentPath(g.no)
	if surplus {
		if err := s.fs.Remove(from); err != nil {
			s.log.Warn("failed to remove a free segment", "err", err)
		}
		return
	}
	name := fileName(freePrefix, g.no)
	if err := s.fs.Rename(from, s.fs.PathJoin(s.dir, name)); err != nil {
		s.log.Warn("failed to rename a free segment", "err", err)
		name = fileName(segPrefix, g.no)
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.free = append(s.free, name)
}
