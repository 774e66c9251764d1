package segment

import (
	"errors"
	"fmt"
	"time"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/internal/mutation"
)

// An entry is an uncommitted record that has a reserved position in the log.
type entry struct {
	rec     record
	f       *file
	keys    []cluster.BlobKey // the blobs that a tombstone deletes, or the blob that is moved
	yields  bool              // the move must not enter the log; guarded by Store.mu
	written bool              // guarded by Store.mu
	// replaces means that the record may supersede a corrupt or moved copy of the blob.
	replaces bool
	err      error // its result
	// wake receives true if the entry's caller must commit the next batch, and false once the
	// entry is committed.
	wake chan bool
	done chan struct{} // closed when a blob is in the index or has failed
}

// reserve assigns the entry a position in the log. The kind, head and info of its record must be
// set.
func (s *Store) reserve(e *entry) error {
	n := e.rec.span()
	limit := s.segSize
	if e.rec.kind == kindBlob {
		limit -= s.spare
	}
	if Align+n > limit {
		return fmt.Errorf("segment: %d bytes do not fit in a segment of %d: %w", n, s.segSize, cluster.EFBIG)
	}
	if err := s.idx.admit(); err != nil {
		return err
	}
	for {
		ok, err := s.tryReserve(e, n, limit)
		if ok || err != nil {
			return err
		}
		if err := s.prepare(e.rec.kind == kindTombstone); err != nil {
			s.wakeUp()
			return err
		}
	}
}

// tryReserve returns false if the active segment is full and no next segment is ready.
func (s *Store) tryReserve(e *entry, n, limit int64) (bool, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if err := s.Failed(); err != nil {
		return false, err
	}
	for s.active == nil || s.active.end+n > limit {
		if s.behind() {
			s.drained.Wait()
			continue
		}
		if s.next == nil {
			return false, nil
		}
		s.roll()
	}
	if e.yields {
		return false, errMoveYields
	}
	g := s.active
	if g.forced && e.rec.kind == kindBlob {
		if s.over(0) {
			s.wakeUp()
			return false, s.fullError()
		}
		g.forced = false
	}
	e.rec.seg, e.rec.off, e.rec.seq = g.no, g.end, s.seq
	e.f = g.f
	e.f.hold()
	g.end += n
	s.seq++
	s.queue = append(s.queue, e)
	return true, nil
}

// behind reports whether a record before the active segment is not durable yet. The log must not
// roll over until it is, so that replay can assume that only the last two segments have torn
// records.
func (s *Store) behind() bool {
	oldest := s.batchSeg
	if oldest == 0 && len(s.queue) > 0 {
		oldest = s.queue[0].rec.seg
	}
	return oldest != 0 && oldest < s.active.no && s.Failed() == nil
}

// roll makes the next segment the active one. The caller holds mu.
func (s *Store) roll() {
	if s.active != nil {
		s.changeSegment(s.active, func(g *seg) { g.sealed = true })
		s.unstamped[s.active.no] = true
		s.tails = append(s.tails, s.active)
		s.active.closeFile() // uncommitted entries still hold it
	}
	s.active, s.next = s.next, nil
	s.wakeUp()
}

// commit waits until the entry's record is durable and in the index. The caller must call it
// after writing the record, even if the write failed.
func (s *Store) commit(e *entry) error {
	s.mu.Lock()
	e.written = true
	if s.committing || !s.queue[0].written {
		s.mu.Unlock()
		if lead := <-e.wake; !lead {
			return e.err
		}
		s.mu.Lock()
	}
	// This caller commits the longest prefix of the queue that has been written.
	s.committing = true
	n := 1
	for n < len(s.queue) && s.queue[n].written {
		n++
	}
	batch := s.queue[:n:n]
	s.queue = s.queue[n:]
	s.batchSeg = batch[0].rec.seg
	s.mu.Unlock()

	if err := s.commitBatch(batch); err != nil {
		for _, b := range batch {
			b.err = err
		}
	}

	s.mu.Lock()
	s.committing, s.batchSeg = false, 0
	s.drained.Broadcast()
	if len(s.queue) > 0 && s.queue[0].written {
		s.committing = true
		s.queue[0].wake <- true
	}
	s.mu.Unlock()
	for _, b := range batch {
		b.f.drop()
		if b != e {
			b.wake <- false
		}
	}
	return e.err
}

// commitBatch syncs the batch's segments and applies it to the index.
func (s *Store) commitBatch(batch []*entry) error {
	if err := s.Failed(); err != nil {
		return err
	}
	for i, e := range batch {
		if (i+1 == len(batch) || batch[i+1].f != e.f) && mutation.SyncBlob.Holds() {
			begun := time.Now()
			if err := e.f.SyncData(); err != nil {
				return s.fail("fdatasync", err)
			}
			s.syncs.Observe(time.Since(begun))
		}
	}
	// A corrupt index may have missed an earlier batch, so its position must not advance.
	if s.indexing.corrupt.Load() {
		return errRebuilding
	}
	err := s.apply(batch)
	if err != nil && !errors.Is(err, errRebuilding) {
		return s.fail("index", err)
	}
	return err
}

// apply adds the next entries of the log to the index. Only one goroutine at a time calls it.
func (s *Store) apply(batch []*entry) error {
	b := s.idx.db.newBatch()
	defer func() { b.Close() }()
	finish := func() error {
		if err := b.setPosition(s.pos); err != nil {
			return err
		}
		s.idx.unflushed.Add(int64(b.Count()))
		if err := b.commit(); err != nil {
			return err
		}
		s.applied.Store(s.pos.seg)
		return nil
	}
	pendingPuts := false
	for _, e := range batch {
		r := &e.rec
		if pendingPuts && (e.replaces || r.kind == kindTombstone) {
			// This record's lookups must see the earlier ones. Commit those
			// before the position moves past this record.
			if err := finish(); err != nil {
				return err
			}
			b.Close()
			b, pendingPuts = s.idx.db.newBatch(), false
		}
		if s.pos.seg != r.seg {
			if s.pos.seg != 0 {
				if err := b.setSealed(s.pos.seg, s.listedEnd()); err != nil {
					return err
				}
			}
			s.pos.seg = r.seg
		}
		s.pos.off, s.pos.seq = r.end(), max(s.pos.seq, r.seq+1)
		switch r.kind {
		case kindBlob:
			if e.replaces && mutation.ReplaceAccounts.Holds() {
				switch info, loc, err := s.lookupToApply(r.info.Key); {
				case err == nil:
					if err := s.kill(b, info, loc); err != nil {
						return err
					}
				case err != cluster.ENOBLOB:
					return err
				}
			}
			if err := b.setBlob(r); err != nil {
				return err
			}
			s.account(r.seg, func(g *seg) { g.live += r.span() })
			s.blobs.Add(1)
			s.keySums.add(r.info.Key)
			s.used.Add(uint64(r.span()))
			s.written.Add(uint64(r.info.Len))
			pendingPuts = true
		case kindTombstone:
			if err := s.applyTombstone(b, e); err != nil {
				return err
			}
			pendingPuts = true
		}
	}
	return finish()
}

func (s *Store) applyTombstone(b indexBatch, e *entry) error {
	r := &e.rec
	if err := b.setSpan(keyTomb, span{seg: r.seg, off: r.off, n: r.span()}); err != nil {
		return err
	}
	s.account(r.seg, func(g *seg) { g.tombs += r.span() })
	seen := make(map[cluster.BlobKey]struct{}, len(e.keys))
	for _, key := range e.keys {
		if _, twice := seen[key]; twice {
			continue
		}
		seen[key] = struct{}{}
		info, loc, err := s.lookupToApply(key)
		if err == cluster.ENOBLOB {
			continue
		}
		if err != nil {
			return err
		}
		if err := s.kill(b, info, loc); err != nil {
			return err
		}
	}
	return nil
}

// kill removes a blob from the index and records the hole to punch.
func (s *Store) kill(b indexBatch, info Info, loc location) error {
	n := spanLen(int(info.Len))
	if err := b.deleteBlob(info.Key); err != nil {
		return err
	}
	if err := b.setSpan(keyHole, span{seg: loc.seg, off: loc.off, n: n}); err != nil {
		return err
	}
	s.account(loc.seg, func(g *seg) { g.live -= n; g.dead += n })
	s.blobs.Add(^uint64(0))
	s.keySums.remove(info.Key)
	s.used.Add(-uint64(n))
	s.dead.Add(n)
	return nil
}

func (s *Store) account(no uint32, fn func(*seg)) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if g := s.segs[no]; g != nil {
		s.changeSegment(g, fn)
	}
}
