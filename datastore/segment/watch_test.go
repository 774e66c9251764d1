package segment

import (
	"errors"
	"os"
	"slices"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/cockroachdb/pebble/v2/vfs/errorfs"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/background"
	"github.com/hawserfs/hawser/datastore/bufpool"
	"github.com/hawserfs/hawser/internal/stall"
	"github.com/hawserfs/hawser/internal/testutil/bubble"
)

const (
	testTimeout = 5 * time.Second
	// noticed is the longest that it may take to notice a hang or its end.
	noticed = testTimeout + probeAfter + time.Second
)

// A watchedDisk is a store on a disk whose operations a test can delay or fail.
type watchedDisk struct {
	*Store
	hook atomic.Pointer[func(errorfs.Op) error]
}

func onWatchedDisk(t *testing.T, test func(*testing.T, *watchedDisk), options ...func(*Options)) {
	options = append(options, func(o *Options) { o.Timeout = testTimeout })
	bubble.Test(t, func(t *testing.T) {
		d := &watchedDisk{}
		d.set(func(errorfs.Op) error { return nil })
		fs := errorfs.Wrap(vfs.NewMem(), errorfs.InjectorFunc(func(op errorfs.Op) error { return (*d.hook.Load())(op) }))
		d.Store = open(t, fs, options...)
		defer mustClose(t, d.Store)
		mustPut(t, d.Store, 1)
		test(t, d)
	})
}

func (d *watchedDisk) set(hook func(errorfs.Op) error) { d.hook.Store(&hook) }

// hang blocks one kind of operation on the files whose path contains part.
func (d *watchedDisk) hang(kind errorfs.OpKind, part string) (release func()) {
	released := make(chan struct{})
	d.set(func(op errorfs.Op) error {
		if op.Kind == kind && strings.Contains(op.Path, part) {
			<-released
		}
		return nil
	})
	return func() { close(released) }
}

func (d *watchedDisk) mustRecover(t *testing.T) {
	t.Helper()
	time.Sleep(noticed)
	if err := errors.Join(d.Unresponsive(), d.Failed()); err != nil || d.Counters().Damaged != 0 {
		t.Fatalf("after the fault: %v, %d damaged copies", err, d.Counters().Damaged)
	}
	mustPut(t, d.Store, 9)
	mustHave(t, d.Store, 9)
}

// TestIdleDiskIsProbed hangs or fails the syncs or the reads of a store that nobody uses. It must
// be unresponsive soon, and recover by itself.
func TestIdleDiskIsProbed(t *testing.T) {
	for _, kind := range []errorfs.OpKind{errorfs.OpFileSyncData, errorfs.OpFileReadAt} {
		onWatchedDisk(t, func(t *testing.T, d *watchedDisk) {
			release := d.hang(kind, "")
			time.Sleep(noticed)
			if err := d.Unresponsive(); !errors.Is(err, stall.ErrStalled) {
				t.Errorf("operation %v hangs: got %v", kind, err)
			}
			release()
			d.mustRecover(t)

			d.set(func(op errorfs.Op) error {
				if op.Kind == kind {
					return syscall.EIO
				}
				return nil
			})
			time.Sleep(noticed)
			if err := d.Unresponsive(); !errors.Is(err, syscall.EIO) {
				t.Errorf("operation %v fails: got %v", kind, err)
			}
			d.set(func(errorfs.Op) error { return nil })
			d.mustRecover(t)
		})
	}
}

// TestDeletedDiskIsNoticed deletes the superblock of an idle store, and of one whose open segment keeps serving reads.
func TestDeletedDiskIsNoticed(t *testing.T) {
	for busy, limit := range map[bool]time.Duration{false: probeAfter, true: reclaimEvery} {
		onWatchedDisk(t, func(t *testing.T, d *watchedDisk) {
			if err := d.fs.Remove(d.fs.PathJoin(d.dir, "super")); err != nil {
				t.Fatal(err)
			}
			for range limit/time.Second + 1 {
				if busy {
					mustHave(t, d.Store, 1)
				}
				time.Sleep(time.Second)
			}
			if err := d.mayWrite(); !errors.Is(err, cluster.EDISK) {
				t.Errorf("busy=%v: a write gets %v, want EDISK", busy, err)
			}
			if err := d.Failed(); !errors.Is(err, os.ErrNotExist) {
				t.Errorf("busy=%v: the store's failure is %v", busy, err)
			}
		}, func(o *Options) { o.Manual = !busy })
	}
}

// TestCallersLeaveHungDisk hangs the disk under a put, a read of a blob and a read of the index.
// Each caller must get EDISK after the timeout, and no copy may count as damaged.
func TestCallersLeaveHungDisk(t *testing.T) {
	get := func(s *Store) error {
		_, err := s.Get(bg, key(1), 0, 1, nil)
		return err
	}
	for name, c := range map[string]struct {
		kind errorfs.OpKind
		file string
		call func(*Store) error
	}{
		"put":   {errorfs.OpFileSyncData, segPrefix, func(s *Store) error { return put(s, 2) }},
		"open":  {errorfs.OpOpen, segPrefix, get},
		"read":  {errorfs.OpFileReadAt, segPrefix, get},
		"index": {errorfs.OpFileReadAt, ".sst", get},
	} {
		t.Run(name, func(t *testing.T) {
			onWatchedDisk(t, func(t *testing.T, d *watchedDisk) {
				release := d.hang(c.kind, c.file)
				if err := d.flushIndex(); err != nil {
					t.Fatal(err)
				}
				began := time.Now()
				err := c.call(d.Store)
				if took := time.Since(began); !errors.Is(err, cluster.EDISK) || took > testTimeout+time.Second {
					t.Errorf("got %v after %v", err, took)
				}
				if name == "put" {
					mustHave(t, d.Store, 1) // it may be the last copy
				}
				release()
				d.mustRecover(t)
				mustHave(t, d.Store, 1)
			})
		})
	}
}

// TestAbandonedReadKeepsItsBuffer lets a hung read end after its caller has given up. It must not write to
// memory that the pool has handed out since.
func TestAbandonedReadKeepsItsBuffer(t *testing.T) {
	onWatchedDisk(t, func(t *testing.T, d *watchedDisk) {
		release := d.hang(errorfs.OpFileReadAt, segPrefix)
		if _, err := d.Read(bg, key(1), 0, 1); !errors.Is(err, cluster.EDISK) {
			t.Errorf("got %v, want EDISK", err)
		}
		var taken []*bufpool.Buffer
		for size := bufpool.Align; size <= 64<<10; size *= 2 {
			for range 16 {
				b := bufpool.Get(size)
				clear(b.B)
				taken = append(taken, b)
			}
		}
		release()
		d.mustRecover(t)
		for _, b := range taken {
			if slices.Max(b.B) != 0 {
				t.Errorf("the disk has written to another user's buffer of %d bytes", len(b.B))
			}
		}
	})
}

// TestCachedIndexHidesNoHang hangs the read of a blob, on a file system that cannot say what is cached. Reads of the
// index continue, as they do from the page cache. The caller must still get EDISK after the timeout.
func TestCachedIndexHidesNoHang(t *testing.T) {
	onWatchedDisk(t, func(t *testing.T, d *watchedDisk) {
		release := d.hang(errorfs.OpFileReadAt, segPrefix)
		result := make(chan error, 1)
		go func() {
			_, err := d.Get(bg, key(1), 0, 1, nil)
			result <- err
		}()
		table := indexTable{newFile(vfs.NewMemFile([]byte("table"))), d.Store}
		for range noticed / time.Second {
			_, _ = table.ReadAt(make([]byte, 1), 0) // it is refused once the hang is known
			time.Sleep(time.Second)
		}
		gaveUp := len(result) > 0
		release()
		if err := <-result; !gaveUp || !errors.Is(err, cluster.EDISK) {
			t.Errorf("the read of the blob has waited for the disk, and returned %v", err)
		}
		d.mustRecover(t)
	})
}

// TestCompactionPausesOnHungDisk hangs the reads of an index whose tables need compaction. Pebble must
// pause between its attempts, or the test's time could not advance.
func TestCompactionPausesOnHungDisk(t *testing.T) {
	onWatchedDisk(t, func(t *testing.T, d *watchedDisk) {
		released := make(chan struct{})
		var tables atomic.Int32
		d.set(func(op errorfs.Op) error {
			switch {
			case !strings.HasSuffix(op.Path, ".sst"):
			case op.Kind == errorfs.OpCreate:
				tables.Add(1)
			case op.Kind == errorfs.OpFileReadAt && tables.Load() > 1:
				<-released
			}
			return nil
		})
		for range 4 { // each table overlaps the others
			if err := errors.Join(d.idx.db.(pebbleDB).Delete([]byte("\xffnone"), pebble.NoSync), d.flushIndex()); err != nil {
				t.Fatal(err)
			}
		}
		time.Sleep(2 * noticed)
		if n := d.idx.db.(pebbleDB).Metrics().Compact.FailedCount; n == 0 || n > int64(2*noticed/background.Pause) {
			t.Errorf("%d compactions have failed", n)
		}
		close(released)
		d.mustRecover(t)
	})
}

// TestNoWriteBesideAbandonedOne abandons two writes, of which only one ends. The store must refuse
// all writes until the other has ended too.
func TestNoWriteBesideAbandonedOne(t *testing.T) {
	onWatchedDisk(t, func(t *testing.T, d *watchedDisk) {
		first, second := make(chan struct{}), make(chan struct{})
		for _, end := range []chan struct{}{first, second} {
			go d.WriteBeside(func() error {
				<-end
				return nil
			})
		}
		time.Sleep(noticed)
		close(first)
		for range 40 {
			time.Sleep(stall.Interval)
			if err := d.Delete(bg, []cluster.BlobKey{key(1)}); !errors.Is(err, cluster.EDISK) {
				t.Errorf("a deletion has the result %v", err)
				break
			}
		}
		close(second)
		d.mustRecover(t)
	})
}

// TestBusyOrFullDiskIsResponsive makes each sync take most of the timeout while writers queue up,
// and then denies the idle store space and descriptors. It must never be unresponsive.
func TestBusyOrFullDiskIsResponsive(t *testing.T) {
	onWatchedDisk(t, func(t *testing.T, d *watchedDisk) {
		d.set(func(op errorfs.Op) error {
			if op.Kind == errorfs.OpFileSyncData {
				time.Sleep(testTimeout - time.Second)
			}
			return nil
		})
		results := make(chan error, 5)
		for n := range cap(results) {
			go func() { results <- put(d.Store, 2+n) }()
			time.Sleep(testTimeout / 2)
		}
		for range cap(results) {
			if err := <-results; err != nil {
				t.Errorf("a put on the busy disk: %v", err)
			}
		}
		for _, errno := range []syscall.Errno{syscall.ENOSPC, syscall.EMFILE, syscall.ENFILE} {
			d.set(func(errorfs.Op) error { return errno })
			time.Sleep(2 * noticed)
			if err := d.Unresponsive(); err != nil {
				t.Errorf("%v: got %v", errno, err)
			}
		}
		d.set(func(errorfs.Op) error { return nil })
	})
}

// TestRecentUsageDoesNotWait hangs statfs. RecentUsage must return the previous result.
func TestRecentUsageDoesNotWait(t *testing.T) {
	onWatchedDisk(t, func(t *testing.T, d *watchedDisk) {
		before := d.RecentUsage()
		defer d.hang(errorfs.OpGetDiskUsage, "")()
		for range 2 {
			if got := d.RecentUsage(); got != before || got.Blobs != 1 {
				t.Errorf("got %+v, want %+v", got, before)
			}
		}
	})
}
