package segment

import (
	"context"
	"errors"
	"slices"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/internal/descriptors"
	"github.com/hawserfs/hawser/internal/ioqueue"
)

// A few long-lived blobs would keep a segment each, so that the number of files would follow the bytes
// ever written. Compaction moves the blobs of sparse segments to the end of the log, and Reclaim then
// frees those segments. At most one byte is moved for every sparseRatio bytes of the log.
//
// A move writes the same record as Replace. The old record becomes dead only once the new one is
// durable, and replay prefers the later of two records, so a crash leaves one copy. A reader that loses
// the old record looks the blob up again.
//
// The new record must not follow a tombstone of its blob, which it would undo. A move therefore yields
// to any deletion of the blob that is in flight between the move's lookup and its reservation in the log.
// An earlier deletion shows in the lookup, and a later tombstone deletes the new record.

const (
	// compactBudget is the most bytes that one round moves, apart from its last blob.
	compactBudget = 16 << 20
	// seekCost is the least that a blob or a segment takes from that budget.
	seekCost = 256 << 10
)

var errMoveYields = errors.New("the record is dead, or its blob is being deleted")

// Compact moves a bounded amount of blobs out of nearly empty segments, which the next Reclaim frees.
// It returns the number of moved blobs. It does nothing unless Prepare has found room for a spare segment.
// Only a store with Options.Manual needs the call.
func (s *Store) Compact() (int, error) {
	if err := s.enter(); err != nil {
		return 0, err
	}
	defer s.leave()
	return s.compact()
}

// A compaction is one round of Compact.
type compaction struct {
	spent int64 // of compactBudget
	moved int
}

func (s *Store) compact() (int, error) {
	var c compaction
	for _, no := range s.compactable() {
		if !s.mayContinue(&c) {
			break
		}
		if err := s.vacate(&c, no); err != nil {
			return c.moved, err
		}
	}
	return c.moved, nil
}

func (s *Store) mayContinue(c *compaction) bool {
	select {
	case <-s.stop:
		return false
	default:
		return c.spent < compactBudget && s.mayWrite() == nil
	}
}

// compactable returns enough sparse segments for one round. It omits a segment with unpunched holes,
// which is slow to scan, and whose other blobs may be deleted next.
func (s *Store) compactable() (nos []uint32) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.next == nil || s.next.forced {
		return nil
	}
	for no, g := range s.sparse {
		settled := no < s.applied.Load() && g.dead == 0 && !g.unlisted
		if settled && g.live > 0 && g.live != g.immovable {
			nos = append(nos, no)
		}
		if len(nos) == compactBudget/seekCost {
			break
		}
	}
	slices.Sort(nos)
	return nos
}

// vacate moves the blobs of a full segment until the round ends. If some are damaged or unreadable, the
// segment is left alone until a repair or a deletion changes it.
func (s *Store) vacate(c *compaction, no uint32) error {
	c.spent += seekCost
	giveUp := func() { s.account(no, func(g *seg) { g.immovable = g.live }) }
	opened, err := s.fs.Open(s.segmentPath(no))
	if err != nil {
		if !descriptors.Exhausted(err) {
			giveUp()
		}
		return err
	}
	source := &seg{no: no, f: newFile(opened), found: fileState{size: s.segSize}}
	defer source.closeFile()
	source.f.adviseRandom(true) // the kernel would read ahead into the holes
	sc := scanner{s: s, g: source, headersOnly: true}
	defer sc.close()
	for off := int64(Align); s.hasBlobs(no) && s.mayContinue(c); {
		e, err := sc.next(off)
		if e == nil {
			giveUp()
			return err
		}
		off = e.rec.end()
		if e.rec.kind != kindBlob {
			continue
		}
		switch err := s.move(&e.rec); {
		case err == nil:
			c.moved++
			c.spent += max(seekCost, e.rec.span())
		case errors.Is(err, cluster.ECORRUPT), errors.Is(err, cluster.EIO):
			giveUp()
			return err
		case !errors.Is(err, errMoveYields):
			return err
		}
	}
	return nil
}

func (s *Store) hasBlobs(no uint32) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	g := s.segs[no]
	return g != nil && g.live > 0
}

// move writes a blob's record again at the end of the log.
func (s *Store) move(old *record) error {
	key := old.info.Key
	e := &entry{
		rec:  record{kind: kindBlob, head: old.head, info: old.info},
		keys: []cluster.BlobKey{key},
		wake: make(chan bool, 1), done: make(chan struct{}), replaces: true,
	}
	if err := s.claimKey(context.Background(), key, e); err != nil {
		return err
	}
	s.beginRival(s.moves, e)
	finish := func() {
		s.endRival(s.moves, e)
		s.unclaim(key, e.done)
	}
	blocks, err := s.readToMove(old)
	if err != nil {
		finish()
		return err
	}
	defer blocks.Release()
	return s.put(ioqueue.Background, e, blocks.Sums, [][]byte{blocks.Data}, finish)
}

// readToMove reads and verifies a record, provided that it is still its blob's copy.
func (s *Store) readToMove(r *record) (Blocks, error) {
	info, loc, err := s.idx.lookup(r.info.Key)
	if err != nil && err != cluster.ENOBLOB {
		return Blocks{}, err
	}
	if loc != (location{seg: r.seg, off: r.off, seq: r.seq}) {
		return Blocks{}, errMoveYields
	}
	return s.readAt(ioqueue.Background, info, loc, 0, info.Len, nil)
}

// beginRival adds an entry to Store.moves or Store.deletions, and makes the moves yield that now overlap
// a deletion of their blob.
func (s *Store) beginRival(inFlight map[*entry]bool, e *entry) {
	s.mu.Lock()
	defer s.mu.Unlock()
	inFlight[e] = true
	for move := range s.moves {
		for deletion := range s.deletions {
			move.yields = move.yields || slices.Contains(deletion.keys, move.keys[0])
		}
	}
}

// endRival undoes beginRival once the entry is in the index or has failed.
func (s *Store) endRival(inFlight map[*entry]bool, e *entry) {
	s.mu.Lock()
	defer s.mu.Unlock()
	delete(inFlight, e)
}
