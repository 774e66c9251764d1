package segment

import (
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/hawserfs/hawser/internal/testutil/bubble"
)

func TestFreeAfter(t *testing.T) {
	r := Room{Capacity: 1000, Free: 200, Dead: 30, Slack: 50, Segment: 100}
	for deleted, want := range map[uint64]uint64{0: 200, 19: 200, 20: 300, 120: 400, 5000: 1000} {
		if got := r.FreeAfter(deleted); got != want {
			t.Errorf("after %d bytes, got %d, want %d", deleted, got, want)
		}
	}
	if got := (Room{}).FreeAfter(100); got != 0 {
		t.Errorf("a store out of service would have %d bytes", got)
	}
}

// TestRoomPredictsReclaim checks a real store's prediction before the deletions, and again before their space is reclaimed.
func TestRoomPredictsReclaim(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		const capacity = 20*testSegment + testSegment/2
		s := open(t, vfs.NewMem(), func(o *Options) { o.Capacity = capacity })
		defer mustClose(t, s)
		mustPut(t, s, ints(0, 60)...)
		before, used := s.Room(), s.Usage().Used
		mustDelete(t, s, ints(0, 40)...)
		pending, deleted := s.Room(), used-s.Usage().Used
		if pending.Dead != deleted || pending.Capacity != capacity || pending.Segment != testSegment || pending.Free != s.Usage().Free {
			t.Errorf("after the deletion of %d bytes, the room is %+v", deleted, pending)
		}
		if unused := capacity - s.allocated(); pending.Slack != unused%testSegment {
			t.Errorf("%d bytes are unused, and the room is %+v", unused, pending)
		}
		mustReclaim(t, s)
		free := int64(s.Usage().Free)
		for _, predicted := range []uint64{before.FreeAfter(deleted), pending.FreeAfter(0)} {
			if off := int64(predicted) - free; off > testSegment || off < -testSegment {
				t.Errorf("%d free bytes were predicted, and there are %d", predicted, free)
			}
		}
		_ = s.fail("testing", errClosed) // it returns the cause
		if s.Room() != (Room{}) {
			t.Errorf("a store out of service has the room %+v", s.Room())
		}
	})
}

// TestSmallDiskRegainsSpace fills and empties a store that has less room than two segments, also across a restart.
func TestSmallDiskRegainsSpace(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		fs := vfs.NewMem()
		small := func(o *Options) { o.Capacity = testSegment * 3 / 2 }
		s := open(t, fs, small)
		defer func() { mustClose(t, s) }()
		for round := range 4 {
			mustPut(t, s, round)
			if err := putZeros(s, 100+round, testSegment*5/8); err != nil {
				t.Fatalf("round %d: %v", round, err)
			}
			mustDelete(t, s, round, 100+round)
			mustReclaim(t, s)
			if round%2 == 1 {
				mustClose(t, s)
				s = open(t, fs, small)
			}
			if free := s.Usage().Free; free < testSegment-4*Align {
				t.Fatalf("round %d: the empty store has only %d free bytes", round, free)
			}
		}
	})
}

func TestNewDiskHasSeveralSegments(t *testing.T) {
	for capacity, want := range map[uint64]int64{40 << 20: 16 << 20, 260 << 20: 32 << 20, 2 << 30: DefaultSegmentSize} {
		s := open(t, vfs.NewMem(), func(o *Options) { o.Capacity, o.SegmentSize = capacity, DefaultSegmentSize })
		if got := int64(s.Room().Segment); got != want {
			t.Errorf("a capacity of %d gives segments of %d bytes, want %d", capacity, got, want)
		}
		mustClose(t, s)
	}
}
