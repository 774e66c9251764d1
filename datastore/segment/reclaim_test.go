package segment

import (
	"errors"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/cockroachdb/pebble/v2/vfs/errorfs"

	"github.com/hawserfs/hawser/datastore/checksum"
	"github.com/hawserfs/hawser/internal/testutil/bubble"
)

func putZeros(s *Store, n int, size int64) error {
	data := make([]byte, size)
	return s.Put(bg, key(n), Meta{}, checksum.Sums(nil).Append(data), data)
}

// TestSegmentWithPutInFlightIsKept pauses the put of a segment's only live blob, while another put fills
// that segment. It then seems full and empty, but Reclaim must not free it.
func TestSegmentWithPutInFlightIsKept(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		var pause atomic.Bool
		resume, results := make(chan struct{}), make(chan error)
		fs := faulty(vfs.NewMem(), func(op errorfs.Op) error {
			if op.Kind == errorfs.OpFileSyncData && pause.Swap(false) {
				<-resume
			}
			return nil
		})
		s := open(t, fs, largeSegments)
		defer func() { mustClose(t, s) }()
		scatter(t, s)
		pause.Store(true)
		for _, call := range []func() error{
			func() error { return put(s, 0) },
			func() error { return putZeros(s, 1, s.segSize/2) },
			func() error {
				_, err := s.Reclaim()
				return err
			},
		} {
			go func() { results <- call() }()
			synctest.Wait()
		}
		if s.active.no != 2 {
			t.Errorf("segment %d is active, want the second", s.active.no)
		}
		resume <- struct{}{}
		if err := errors.Join(<-results, <-results, <-results); err != nil {
			t.Fatal(err)
		}
		mustDelete(t, s, 1)
		mustList(t, s, 0)
		mustClose(t, s)
		removeIndex(t, fs)
		s = open(t, fs)
		mustList(t, s, 0)
	})
}

// TestShortStoreReclaimsAtOnce checks that dead space waits for the next regular round only while the store has room.
func TestShortStoreReclaimsAtOnce(t *testing.T) {
	for capacity, atOnce := range map[uint64]bool{3 << 20: true, 100 << 20: false} {
		bubble.Test(t, func(t *testing.T) {
			s := open(t, vfs.NewMem(), largeSegments, func(o *Options) { o.Manual, o.Capacity = false, capacity })
			defer mustClose(t, s)
			for n := range 3 {
				if err := putZeros(s, n, s.segSize*3/4); err != nil {
					t.Fatal(err)
				}
			}
			mustDelete(t, s, 0)
			time.Sleep(reclaimEvery / 4)
			if dead := s.Room().Dead; (dead == 0) != atOnce {
				t.Errorf("with a capacity of %d, %d bytes are still dead", capacity, dead)
			}
		})
	}
}
