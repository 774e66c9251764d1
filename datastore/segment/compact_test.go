package segment

import (
	"errors"
	"sync/atomic"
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
		s := open(largeSegments, func(o *Options) { o.Capacity = 2 << 20 })
		scatter(t, s, 0)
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
