package segment

import (
	"errors"
	"slices"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/cockroachdb/pebble/v2/vfs/errorfs"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/datastore/checksum"
	"github.com/hawserfs/hawser/internal/testutil/bubble"
)

// largeSegments makes a segment with one of the tests' blobs sparse.
func largeSegments(o *Options) { o.SegmentSize = 1 << 20 }

// scatter leaves each blob alone in a full segment.
func scatter(t *testing.T, s *Store, ns ...int) {
	t.Helper()
	const filler = 1000
	data := make([]byte, s.segSize/2)
	for i := range len(ns) + 1 {
		if err := s.Put(bg, key(filler), Meta{}, checksum.Sums(nil).Append(data), data); err != nil {
			t.Fatal(err)
		}
		mustDelete(t, s, filler)
		if i < len(ns) {
			mustPut(t, s, ns[i])
		}
	}
	mustReclaim(t, s)
	if err := s.Prepare(); err != nil {
		t.Fatal(err)
	}
}

func mustCompact(t *testing.T, s *Store, want int) {
	t.Helper()
	moved, err := s.Compact()
	if err != nil {
		t.Fatal(err)
	}
	if moved != want {
		t.Fatalf("%d blobs were moved, want %d", moved, want)
	}
}

// TestSparseSegmentsAreFreed leaves ten blobs in ten segments. The store must free those segments by
// itself, and keep the blobs with their placement, also without its index.
func TestSparseSegmentsAreFreed(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		fs := vfs.NewMem()
		s := open(t, fs, largeSegments, func(o *Options) { o.Manual = false })
		scatter(t, s, ints(0, 10)...)
		before, _ := s.Stat(key(0))
		time.Sleep(reclaimEvery + time.Second)
		mustList(t, s, ints(0, 10)...)
		mustClose(t, s)
		removeIndex(t, fs)
		s = open(t, fs)
		defer mustClose(t, s)
		mustList(t, s, ints(0, 10)...)
		if len(s.segs) != 2 {
			t.Errorf("%d segments are left, want the active one and the spare", len(s.segs))
		}
		if after, _ := s.Stat(key(0)); after != before {
			t.Errorf("the move has changed %+v to %+v", before, after)
		}
	})
}

// TestMoveOverlaps pauses a move, a deletion or a read of a blob at the disk, and runs another of them
// meanwhile. A deleted blob must stay deleted, and a read must find a moved blob.
func TestMoveOverlaps(t *testing.T) {
	move := func(s *Store) error {
		if _, err := s.Compact(); err != nil {
			return err
		}
		_, err := s.Reclaim()
		return err
	}
	remove := func(s *Store) error { return s.Delete(bg, []cluster.BlobKey{key(0)}) }
	read := func(s *Store) error {
		_, err := s.Get(bg, key(0), 0, 1, nil)
		return err
	}
	for name, c := range map[string]struct {
		paused, meanwhile func(*Store) error
		at                errorfs.OpKind
		nth               int32
		left              []int
	}{
		"deleted before the lookup": {paused: move, at: errorfs.OpFileReadAt, nth: 1, meanwhile: remove},
		"deleted after the lookup":  {paused: move, at: errorfs.OpOpen, nth: 2, meanwhile: remove},
		"deleted during the write":  {paused: move, at: errorfs.OpFileWriteAt, nth: 1, meanwhile: remove},
		"moved during a deletion":   {paused: remove, at: errorfs.OpFileSyncData, nth: 1, meanwhile: move},
		"moved during a read":       {paused: read, at: errorfs.OpOpen, nth: 1, meanwhile: move, left: []int{0}},
	} {
		t.Run(name, func(t *testing.T) {
			bubble.Test(t, func(t *testing.T) {
				var countdown atomic.Int32
				resume, results := make(chan struct{}), make(chan error)
				fs := faulty(vfs.NewMem(), func(op errorfs.Op) error {
					if op.Kind == c.at && countdown.Add(-1) == 0 {
						<-resume
					}
					return nil
				})
				s := open(t, fs, largeSegments)
				defer func() { mustClose(t, s) }()
				scatter(t, s, 0)
				countdown.Store(c.nth)
				for _, call := range []func(*Store) error{c.paused, c.meanwhile} {
					go func() { results <- call(s) }()
					synctest.Wait()
				}
				resume <- struct{}{}
				if err := errors.Join(<-results, <-results); err != nil {
					t.Fatal(err)
				}
				mustList(t, s, c.left...)
				mustClose(t, s)
				removeIndex(t, fs)
				s = open(t, fs)
				mustList(t, s, c.left...)
			})
		})
	}
}

// TestDamagedBlobIsNotMoved damages the header of one blob and the payload of another. Both must stay
// listed for the scrubber, and must neither hold up a third blob nor be read in every round.
func TestDamagedBlobIsNotMoved(t *testing.T) {
	var reads atomic.Int64
	fs := countingReads(&reads)
	s := open(t, fs, largeSegments)
	defer mustClose(t, s)
	scatter(t, s, 0, 1, 2)
	for n, off := range []int64{0, Align} {
		_, loc, _ := s.idx.lookup(key(n))
		flip(t, fs, loc.seg, loc.off+off)
	}
	if _, err := s.Compact(); !errors.Is(err, cluster.ECORRUPT) {
		t.Fatalf("got %v, want ECORRUPT", err)
	}
	mustCompact(t, s, 1)
	mustReclaim(t, s)
	reads.Store(0)
	mustCompact(t, s, 0)
	if n := reads.Load(); n != 0 {
		t.Errorf("a further round makes %d reads", n)
	}
	for n := range 2 {
		if _, err := s.Get(bg, key(n), 0, 1, nil); !errors.Is(err, cluster.ECORRUPT) {
			t.Errorf("blob %d: got %v, want ECORRUPT", n, err)
		}
	}
	check(t, s)
}

// TestCompactionLeavesLastSpace has a store without room for a spare segment, which must move nothing.
// With room, it must move its blob, on each kind of file system.
func TestCompactionLeavesLastSpace(t *testing.T) {
	both(t, func(t *testing.T, open func(...func(*Options)) *Store) {
		s := open(largeSegments)
		mustPut(t, s, 0)
		for n := range 2 { // the second begins a segment, and leaves the first nearly empty
			if err := putZeros(s, 1+n, s.segSize*3/4); err != nil {
				t.Fatal(err)
			}
		}
		mustDelete(t, s, 1, 2)
		mustReclaim(t, s)
		mustClose(t, s)
		s = open(func(o *Options) { o.Capacity = 9 << 17 })
		if err := s.Prepare(); err != nil {
			t.Fatal(err)
		}
		mustCompact(t, s, 0)
		mustClose(t, s)
		s = open()
		defer mustClose(t, s)
		if err := s.Prepare(); err != nil {
			t.Fatal(err)
		}
		mustCompact(t, s, 1)
		mustReclaim(t, s)
		mustList(t, s, 0)
	})
}

// crowd leaves small blobs together in one full segment, with dead records and tombstones between them.
func crowd(t *testing.T, s *Store, ns ...int) {
	t.Helper()
	const dead = 2000
	for _, n := range ns {
		mustPut(t, s, n, dead)
		mustDelete(t, s, dead)
	}
	scatter(t, s)
	scatter(t, s)
}

// smallBlobs returns the first count blobs that fill two blocks of a segment.
func smallBlobs(count int) (ns []int) {
	for n := 0; len(ns) < count; n++ {
		if spanLen(len(content(n))) == 2*Align {
			ns = append(ns, n)
		}
	}
	return ns
}

func hugeSegments(o *Options) { o.SegmentSize = 4 << 20 }

// TestSegmentWithSeveralBlobsIsVacated moves all blobs of one segment, apart from one that is damaged. The segment
// must stay until that blob is replaced.
func TestSegmentWithSeveralBlobsIsVacated(t *testing.T) {
	fs, ns := vfs.NewMem(), smallBlobs(4)
	s := open(t, fs, hugeSegments)
	defer func() { mustClose(t, s) }()
	crowd(t, s, ns...)
	damage(t, s, fs, ns[2], false)
	if moved, err := s.Compact(); moved != 2 || !errors.Is(err, cluster.ECORRUPT) {
		t.Fatalf("%d blobs were moved: %v", moved, err)
	}
	mustReclaim(t, s)
	mustHave(t, s, ns[0], ns[1], ns[3])
	mustReplace(t, s, true, ns[2])
	mustCompact(t, s, 0) // the old copy is dead, but not yet punched
	mustReclaim(t, s)
	mustCompact(t, s, 1)
	mustReclaim(t, s)
	if s.segs[1] != nil || len(s.moves)+len(s.deletions) > 0 {
		t.Errorf("the segment is %+v, and %d moves and %d deletions are in flight", s.segs[1], len(s.moves), len(s.deletions))
	}
	mustList(t, s, ns...)
	mustClose(t, s)
	removeIndex(t, fs)
	s = open(t, fs)
	mustList(t, s, ns...)
}

// TestMoveYieldsToBatch pauses the move of a segment's first blob, and meanwhile deletes a batch that has this
// blob at some position. No deleted blob may come back, and the other blobs must still be moved.
func TestMoveYieldsToBatch(t *testing.T) {
	ns := smallBlobs(4)
	for _, batch := range [][]int{{ns[0], ns[2], 1500}, {ns[2], ns[0], 1500}, {1500, ns[2], ns[0]}} {
		for _, deletionFirst := range []bool{false, true} {
			bubble.Test(t, func(t *testing.T) {
				var countdown atomic.Int32
				resume, results := make(chan struct{}), make(chan error)
				at, nth := errorfs.OpOpen, int32(2) // after the move's lookup
				if deletionFirst {
					at, nth = errorfs.OpFileSyncData, 1
				}
				fs := faulty(vfs.NewMem(), func(op errorfs.Op) error {
					if op.Kind == at && countdown.Add(-1) == 0 {
						<-resume
					}
					return nil
				})
				s := open(t, fs, hugeSegments)
				defer func() { mustClose(t, s) }()
				crowd(t, s, ns...)
				mustPut(t, s, 1500)
				calls := []func() error{
					func() error {
						_, err := s.Compact()
						return err
					},
					func() error { return s.Delete(bg, []cluster.BlobKey{key(batch[0]), key(batch[1]), key(batch[2])}) },
				}
				if deletionFirst {
					slices.Reverse(calls)
				}
				countdown.Store(nth)
				for _, call := range calls {
					go func() { results <- call() }()
					synctest.Wait()
				}
				resume <- struct{}{}
				if err := errors.Join(<-results, <-results); err != nil {
					t.Fatal(err)
				}
				if s.segs[1].live > 0 {
					t.Errorf("%d bytes were not moved", s.segs[1].live)
				}
				mustList(t, s, ns[1], ns[3])
				mustClose(t, s)
				removeIndex(t, fs)
				s = open(t, fs)
				mustList(t, s, ns[1], ns[3])
			})
		}
	}
}

// TestBlobIsMovedAfterItsReturn deletes a blob and stores it again. The earlier deletion must not make its move yield.
func TestBlobIsMovedAfterItsReturn(t *testing.T) {
	s := open(t, vfs.NewMem(), largeSegments)
	defer mustClose(t, s)
	mustPut(t, s, 0)
	mustDelete(t, s, 0)
	scatter(t, s, 0)
	mustCompact(t, s, 1)
	mustList(t, s, 0)
}

// TestCompactionIsBounded checks that a round ends when it has used its budget, and that later rounds finish the work.
func TestCompactionIsBounded(t *testing.T) {
	const perRound = compactBudget / seekCost / 2 // a segment and its blob each cost a seek
	s := open(t, vfs.NewMem(), largeSegments)
	defer mustClose(t, s)
	ns := smallBlobs(perRound + 2)
	scatter(t, s, ns...)
	mustCompact(t, s, perRound)
	mustReclaim(t, s)
	mustCompact(t, s, 2)
	mustReclaim(t, s)
	mustList(t, s, ns...)
}

// TestWhichSegmentsAreCompacted checks that neither a well filled segment is moved, nor one that may hold blobs which the index lacks.
func TestWhichSegmentsAreCompacted(t *testing.T) {
	fs := vfs.NewMem()
	s := open(t, fs, largeSegments)
	defer func() { mustClose(t, s) }()
	crowd(t, s, ints(0, 20)...)
	mustCompact(t, s, 0)
	path := s.segmentPath(1)
	_, cut, _ := s.idx.lookup(key(1))
	mustClose(t, s)
	setSegment(t, fs, path, segmentBytes(t, fs, path)[:cut.off])
	s = open(t, fs)
	mustReclaim(t, s)
	if err := s.Prepare(); err != nil {
		t.Fatal(err)
	}
	mustCompact(t, s, 0)
	mustList(t, s, 0)
}

// TestCompactionAfterErrors fails the opening of a segment. A lack of descriptors passes, so the
// next round must try again. After an error of the disk, the segment is left alone.
func TestCompactionAfterErrors(t *testing.T) {
	for cause, moved := range map[error]int{syscall.EMFILE: 1, syscall.EIO: 0} {
		var failing atomic.Bool
		s := open(t, faulty(vfs.NewMem(), func(op errorfs.Op) error {
			if op.Kind == errorfs.OpOpen && failing.Load() {
				return cause
			}
			return nil
		}), largeSegments)
		scatter(t, s, 0)
		failing.Store(true)
		if _, err := s.Compact(); !errors.Is(err, cause) {
			t.Errorf("got %v, want %v", err, cause)
		}
		failing.Store(false)
		mustCompact(t, s, moved)
		mustReclaim(t, s)
		mustList(t, s, 0)
		mustClose(t, s)
		if _, err := s.Compact(); err == nil {
			t.Error("a closed store compacts")
		}
	}
}

// TestMoveStaysYielded pauses a move while its blob is deleted, and then while another blob is. The second deletion must not let the move go on.
func TestMoveStaysYielded(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		var countdown atomic.Int32
		resume, result := make(chan struct{}), make(chan error)
		s := open(t, faulty(vfs.NewMem(), func(op errorfs.Op) error {
			if op.Kind == errorfs.OpOpen && countdown.Add(-1) == 0 {
				<-resume
			}
			return nil
		}), largeSegments)
		defer mustClose(t, s)
		scatter(t, s, 0)
		mustPut(t, s, 1)
		countdown.Store(2) // after the move's lookup
		go func() {
			_, err := s.Compact()
			result <- err
		}()
		synctest.Wait()
		mustDelete(t, s, 0)
		mustDelete(t, s, 1)
		resume <- struct{}{}
		if err := <-result; err != nil {
			t.Fatal(err)
		}
		mustList(t, s)
	})
}

// TestFailedMoveKeepsBlob fails the read of a blob or the write of its new record. The round must report that, and the old record must stay.
func TestFailedMoveKeepsBlob(t *testing.T) {
	for name, c := range map[string]struct {
		at    errorfs.OpKind
		nth   int32
		cause error
		later int // blobs that the next round moves
	}{
		"read":  {at: errorfs.OpFileReadAt, nth: 2, cause: syscall.EIO},
		"write": {at: errorfs.OpFileWriteAt, nth: 1, cause: syscall.ENOSPC, later: 1},
	} {
		var countdown atomic.Int32
		s := open(t, faulty(vfs.NewMem(), func(op errorfs.Op) error {
			if op.Kind == c.at && countdown.Add(-1) == 0 {
				return c.cause
			}
			return nil
		}), largeSegments)
		mustPut(t, s, 0)
		scatter(t, s)
		scatter(t, s)
		countdown.Store(c.nth)
		if moved, err := s.Compact(); moved != 0 || err == nil {
			t.Errorf("%s: %d blobs were moved: %v", name, moved, err)
		}
		mustReclaim(t, s)
		mustList(t, s, 0)
		mustCompact(t, s, c.later)
		mustClose(t, s)
	}
}
