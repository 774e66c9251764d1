package segment

import (
	"errors"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs/errorfs"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/datastore/checksum"
	"github.com/hawserfs/hawser/internal/ioqueue"
)

// flood starts n reads of one user, each of which must end with the error want.
func (d *watchedDisk) flood(t *testing.T, n int, want error) *sync.WaitGroup {
	readers := new(sync.WaitGroup)
	for range n {
		readers.Go(func() {
			if _, err := d.Get(ioqueue.WithUser(bg, ioqueue.Client(1)), key(1), 0, 1, nil); !errors.Is(err, want) {
				t.Errorf("got %v, want %v", err, want)
			}
		})
	}
	synctest.Wait()
	return readers
}

// TestReadsTakeTurns floods a disk that needs a second for each read, so that the last reads wait
// for longer than the timeout. Only the depth of the disk's class may run at a time, another user must
// not wait behind the flood, and the disk must stay responsive.
func TestReadsTakeTurns(t *testing.T) {
	for class, depth := range map[cluster.DiskClass]int{cluster.HDD: 32, cluster.SSD: 64} {
		onWatchedDisk(t, func(t *testing.T, d *watchedDisk) {
			d.SetDiskClass(class)
			var started atomic.Int32
			d.set(func(op errorfs.Op) error {
				if op.Kind == errorfs.OpFileReadAt && strings.Contains(op.Path, segPrefix) {
					started.Add(1)
					time.Sleep(time.Second)
				}
				return nil
			})
			readers := d.flood(t, 10*depth, nil)
			if got, q := int(started.Load()), d.ReadQueue(); got != depth || q.Running != depth || q.Waiting != 9*depth {
				t.Errorf("%v: the disk has %d reads and the queue %+v, want %d", class, got, q, depth)
			}
			_, err := d.Get(ioqueue.WithUser(bg, ioqueue.Client(2)), key(1), 0, 1, nil)
			if got := int(started.Load()); err != nil || got > 3*depth {
				t.Errorf("%v: another user got %v after %d reads", class, err, got)
			}
			readers.Wait()
			if err := d.Unresponsive(); err != nil {
				t.Errorf("%v: %v", class, err)
			}
		})
	}
}

// TestQueueOfHungDiskDrains hangs a disk under a flood. The waiting reads must get EDISK like the
// running ones, and the queue must serve again after the recovery.
func TestQueueOfHungDiskDrains(t *testing.T) {
	onWatchedDisk(t, func(t *testing.T, d *watchedDisk) {
		release := d.hang(errorfs.OpFileReadAt, segPrefix)
		d.flood(t, 200, cluster.EDISK).Wait()
		release()
		d.mustRecover(t)
	})
}

// TestWritesTakeTurns floods a disk that needs a second for each write with small blobs. Only the
// depth of the disk's class may be written at a time, and another user must not wait behind the flood.
func TestWritesTakeTurns(t *testing.T) {
	// The flood fits in one segment, so that no write waits for the log to roll over after its turn has come.
	large := func(o *Options) { o.SegmentSize = 4 << 20 }
	onWatchedDisk(t, func(t *testing.T, d *watchedDisk) {
		const depth = 32
		d.SetDiskClass(cluster.HDD)
		var started atomic.Int32
		d.set(func(op errorfs.Op) error {
			if op.Kind == errorfs.OpFileWriteAt && strings.Contains(op.Path, segPrefix) && op.Offset > 0 {
				started.Add(1)
				time.Sleep(time.Second)
			}
			return nil
		})
		put := func(uid uint32, i int) {
			data := []byte("data")
			if err := d.Put(ioqueue.WithUser(bg, ioqueue.Client(uid)), key(i), Meta{}, checksum.Sums(nil).Append(data), data); err != nil {
				t.Error(err)
			}
		}
		var writers sync.WaitGroup
		defer writers.Wait()
		for i := range 6 * depth {
			writers.Go(func() { put(1, 10+i) })
		}
		synctest.Wait()
		if got, q := int(started.Load()), d.WriteQueue(); got > depth || q.Running != depth || q.Waiting != 5*depth {
			t.Errorf("the disk has %d writes and the queue %+v, want %d", got, q, depth)
		}
		put(2, 2)
		if got := int(started.Load()); got > 3*depth {
			t.Errorf("another user's put ended after %d writes", got)
		}
	}, large)
}
