package segment

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"
	"unsafe"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/cockroachdb/pebble/v2/vfs/errorfs"
	"golang.org/x/sys/unix"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/internal/stall"
	"github.com/hawserfs/hawser/internal/testutil/bubble"
)

const (
	testHoldDown = 10 * time.Second
	// returned is the longest that the first return to service may take.
	returned = testHoldDown + 3*probeAfter
)

// An erringDisk is a store that can return to service, on a disk whose operations a test can fail.
type erringDisk struct {
	watchedDisk
	t        *testing.T
	mem      *vfs.MemFS
	reopened atomic.Int32
	damaged  atomic.Int32
}

// roomyFS has plenty of free bytes.
type roomyFS struct{ vfs.FS }

func (roomyFS) GetDiskUsage(string) (vfs.DiskUsage, error) {
	return vfs.DiskUsage{TotalBytes: 1 << 40, AvailBytes: 1 << 40}, nil
}

// onErringDisk runs a test on a store that has the blobs 0 to 19. Its durable index lacks the last ten.
func onErringDisk(t *testing.T, test func(*testing.T, *erringDisk)) {
	bubble.Test(t, func(t *testing.T) {
		d := &erringDisk{t: t, mem: vfs.NewCrashableMem()}
		d.repair()
		mustClose(t, open(t, d.mem))
		d.start()
		defer func() { mustClose(t, d.Store) }()
		mustPut(t, d.Store, ints(0, 10)...)
		if err := d.flushIndex(); err != nil {
			t.Fatal(err)
		}
		mustPut(t, d.Store, ints(10, 20)...)
		time.Sleep(time.Second) // the upkeep ends
		test(t, d)
	})
}

func (d *erringDisk) start() {
	d.t.Helper()
	fs := errorfs.Wrap(roomyFS{d.mem}, errorfs.InjectorFunc(func(op errorfs.Op) error { return (*d.hook.Load())(op) }))
	d.Store = open(d.t, fs, func(o *Options) {
		o.Manual, o.MustExist, o.Timeout, o.HoldDown = false, true, testTimeout, testHoldDown
		o.Reopened = func() { d.reopened.Add(1) }
		o.Damaged = func(cluster.BlobKey, error) { d.damaged.Add(1) }
	})
}

func (d *erringDisk) restart() {
	d.t.Helper()
	mustClose(d.t, d.Store)
	d.start()
}

// failWhere makes the matching operations fail.
func (d *erringDisk) failWhere(err error, match func(errorfs.Op) bool) {
	d.set(func(op errorfs.Op) error {
		if match(op) {
			return err
		}
		return nil
	})
}

func anyOp(errorfs.Op) bool { return true }

func isWrite(op errorfs.Op) bool { return op.Kind.ReadOrWrite() == errorfs.OpIsWrite }

func (d *erringDisk) repair() { d.failWhere(nil, anyOp) }

// failPut makes the store fail in a put of blob 99.
func (d *erringDisk) failPut(match func(errorfs.Op) bool) {
	d.t.Helper()
	d.failWhere(syscall.EIO, match)
	if err := put(d.Store, 99); !errors.Is(err, cluster.EDISK) || d.Failed() == nil {
		d.t.Fatalf("the put has ended with %v, and the store's failure is %v", err, d.Failed())
	}
}

// wantFailedAfter checks whether the store is out of service after a pause.
func (d *erringDisk) wantFailedAfter(pause time.Duration, want bool) {
	d.t.Helper()
	time.Sleep(pause)
	if err := d.Failed(); (err != nil) != want {
		d.t.Fatalf("after %v, the store's failure is %v", pause, err)
	}
}

// TestErrorsPass fails all operations, or one kind of them, for a minute. The store must return
// after its hold-down, and a power cut must then lose nothing that it has acknowledged at any time.
func TestErrorsPass(t *testing.T) {
	for name, match := range map[string]func(errorfs.Op) bool{
		"all":    anyOp,
		"writes": isWrite,
		"syncs":  func(op errorfs.Op) bool { return op.Kind == errorfs.OpFileSyncData || op.Kind == errorfs.OpFileSync },
	} {
		t.Run(name, func(t *testing.T) {
			onErringDisk(t, func(t *testing.T, d *erringDisk) {
				mustDelete(t, d.Store, 0)
				d.failPut(match)
				d.wantFailedAfter(time.Minute, true)
				d.repair()
				d.wantFailedAfter(testHoldDown-time.Second, true)
				d.wantFailedAfter(returned, false)
				if n := d.reopened.Load(); n != 1 {
					t.Errorf("Reopened was called %d times", n)
				}
				mustPut(t, d.Store, 99, 20)
				check(t, d.Store)
				after := open(t, d.mem.CrashClone(vfs.CrashCloneCfg{}))
				defer mustClose(t, after)
				mustHave(t, after, append(ints(1, 21), 99)...)
				mustLack(t, after, 0)
			})
		})
	}
}

// TestIndexErrorsPass fails the writes of the index's manifest, or the syncs of its directory, during
// a flush and a restart. No space may be reclaimed meanwhile, and the store must be readable and return.
func TestIndexErrorsPass(t *testing.T) {
	for _, suffix := range []string{"MANIFEST-", "/idx"} {
		onErringDisk(t, func(t *testing.T, d *erringDisk) {
			info, loc, _ := d.idx.lookup(key(0))
			d.failWhere(syscall.EIO, func(op errorfs.Op) bool {
				return isWrite(op) && strings.HasSuffix(strings.TrimRight(op.Path, "0123456789"), suffix)
			})
			mustDelete(t, d.Store, 0)
			if freed, err := d.Reclaim(); err == nil || d.Failed() == nil {
				t.Fatalf("%s: %d bytes were reclaimed, with the error %v", suffix, freed, err)
			}
			if intact, _ := d.intact(info, loc); !intact {
				t.Errorf("%s: a blob that the durable index lists was punched", suffix)
			}
			d.restart()
			mustHave(t, d.Store, ints(1, 20)...)
			d.wantFailedAfter(0, true)
			d.repair()
			d.wantFailedAfter(returned, false)
			mustHave(t, d.Store, ints(1, 20)...)
			mustLack(t, d.Store, 0)
			mustReclaim(t, d.Store)
		})
	}
}

// TestHangWhileReopening lets all writes hang from the flush that begins the reopening of a store. The store must
// report the hang, so that nobody waits for its Close. It must stay readable, and return with its disk.
func TestHangWhileReopening(t *testing.T) {
	onErringDisk(t, func(t *testing.T, d *erringDisk) {
		d.failPut(func(op errorfs.Op) bool { return isWrite(op) && strings.Contains(op.Path, segPrefix) })
		synctest.Wait() // the upkeep may flush the index, so it needs a new update afterwards
		if err := d.idx.db.(pebbleDB).Delete([]byte("\xffunused"), pebble.NoSync); err != nil {
			t.Fatal(err)
		}
		var hangs atomic.Bool
		resumed := make(chan struct{})
		d.set(func(op errorfs.Op) error {
			if isWrite(op) && strings.HasSuffix(op.Path, ".sst") {
				hangs.Store(true)
			}
			if isWrite(op) && hangs.Load() {
				<-resumed
			}
			return nil
		})
		time.Sleep(returned + 3*testTimeout)
		if err := d.Unresponsive(); !hangs.Load() || !errors.Is(err, stall.ErrStalled) {
			t.Errorf("the disk hangs: %v, and the store reports %v", hangs.Load(), err)
		}
		mustHave(t, d.Store, ints(0, 20)...)
		close(resumed)
		d.wantFailedAfter(4*returned, false)
	})
}

// TestHoldDown fails a store three times in a row, and again much later. Each relapse must double the
// hold-down, and an hour of service must reset it. Reopen must skip it, but only if the disk works.
func TestHoldDown(t *testing.T) {
	onErringDisk(t, func(t *testing.T, d *erringDisk) {
		relapse := func(hold time.Duration) {
			t.Helper()
			d.failPut(isWrite)
			d.repair()
			d.wantFailedAfter(hold-time.Second, true)
			d.wantFailedAfter(3*probeAfter, false)
			mustDelete(t, d.Store, 99)
		}
		for _, factor := range []time.Duration{1, 2, 4} {
			relapse(factor * testHoldDown)
		}
		time.Sleep(forgetAttempts)
		relapse(testHoldDown)

		d.failPut(isWrite)
		if err := d.Reopen(bg); !errors.Is(err, cluster.EDISK) {
			t.Errorf("Reopen on a disk that fails: got %v", err)
		}
		d.repair()
		if err := d.Reopen(bg); err != nil {
			t.Fatal(err)
		}
		mustPut(t, d.Store, 99)
	})
}

// TestUnwritableStoreIsRead has a disk that passes the probes but cannot write segments, and then one
// that is read-only and has a bad sector. All other blobs must stay readable, also after a restart.
func TestUnwritableStoreIsRead(t *testing.T) {
	onErringDisk(t, func(t *testing.T, d *erringDisk) {
		_, last, _ := d.idx.lookup(key(19))
		d.failPut(func(op errorfs.Op) bool { return isWrite(op) && strings.Contains(op.Path, segPrefix) })
		d.wantFailedAfter(returned, true)
		mustHave(t, d.Store, ints(0, 20)...)

		d.set(func(op errorfs.Op) error {
			switch {
			case isWrite(op):
				return syscall.EROFS
			case op.Kind == errorfs.OpFileReadAt && op.Path == "/disk/"+fileName(segPrefix, last.seg) && op.Offset == 0:
				return syscall.EIO
			}
			return nil
		})
		d.restart()
		d.wantFailedAfter(returned, true)
		mustHave(t, d.Store, ints(0, 20)...)
		d.repair()
		d.wantFailedAfter(returned, false)
		mustPut(t, d.Store, 99)
	})
}

// TestReadErrors fails the reads of one segment, and then all reads. Only the first is damage. The second must
// give EDISK, so that readers wait, and must pass.
func TestReadErrors(t *testing.T) {
	onErringDisk(t, func(t *testing.T, d *erringDisk) {
		d.failWhere(syscall.EIO, func(op errorfs.Op) bool {
			return op.Kind == errorfs.OpFileReadAt && strings.Contains(op.Path, segPrefix)
		})
		if _, err := d.Get(bg, key(1), 0, 1, nil); !errors.Is(err, cluster.EIO) || d.Failed() != nil {
			t.Errorf("a bad sector gives %v, and the store's failure is %v", err, d.Failed())
		}
		exceptIndex := func(op errorfs.Op) bool { return !strings.Contains(op.Path, "/idx") } // as if it were cached
		for _, match := range []func(errorfs.Op) bool{exceptIndex, anyOp} {
			d.failWhere(syscall.EIO, match)
			for n := range 20 {
				if _, err := d.Get(bg, key(n), 0, 1, nil); !errors.Is(err, cluster.EDISK) || errors.Is(err, cluster.EIO) {
					t.Errorf("a disk that fails all reads gives %v", err)
				}
			}
		}
		if n := d.damaged.Load(); n != 1 {
			t.Errorf("%d copies are reported as damaged, want 1", n)
		}
		d.repair()
		d.wantFailedAfter(returned, false)
		mustHave(t, d.Store, ints(0, 20)...)
	})
}

// TestRetiredStoreStaysOut retires a store while its disk cannot write. It must stay out of service and
// readable when the disk works again, and after a restart.
func TestRetiredStoreStaysOut(t *testing.T) {
	onErringDisk(t, func(t *testing.T, d *erringDisk) {
		d.failPut(isWrite)
		d.Retire("a test")
		time.Sleep(time.Second)
		d.repair()
		for range 2 {
			d.wantFailedAfter(4*returned, true)
			if err := d.Reopen(bg); err == nil || !d.Retired() {
				t.Fatalf("Reopen has returned %v", err)
			}
			mustHave(t, d.Store, ints(0, 20)...)
			d.restart()
		}
	})
}

// TestOtherStoreIsNotReopened puts another store in the path of a failed one, which must stay out of service.
func TestOtherStoreIsNotReopened(t *testing.T) {
	onErringDisk(t, func(t *testing.T, d *erringDisk) {
		d.failPut(isWrite)
		if err := writeSuper(d.mem, "/disk", &super{uuid: testUUID(2), segmentSize: testSegment}); err != nil {
			t.Fatal(err)
		}
		d.repair()
		d.wantFailedAfter(4*returned, true)
	})
}

// isResident reports whether the page cache has the byte at off. Unlike file.cached, it starts no
// read, which could fetch the page before the answer is given.
func isResident(t *testing.T, f *file, off int64) bool {
	size := os.Getpagesize()
	page, err := unix.Mmap(f.fd, off-off%int64(size), size, unix.PROT_READ, unix.MAP_SHARED)
	if err != nil {
		t.Fatal(err)
	}
	defer unix.Munmap(page)
	var state byte
	_, _, errno := unix.Syscall(unix.SYS_MINCORE, uintptr(unsafe.Pointer(&page[0])), uintptr(size), uintptr(unsafe.Pointer(&state)))
	if errno != 0 {
		t.Fatal(errno)
	}
	return state&1 != 0
}

// TestReplayBypassesPageCache opens a store whose log is in the page cache. After a failed sync, those pages
// could have records that the disk lacks, so none may be left when replay begins.
func TestReplayBypassesPageCache(t *testing.T) {
	dir := t.TempDir()
	options := Options{Manual: true, Buffered: true, SegmentSize: testSegment}
	s, err := Open(dir, options)
	if err != nil {
		t.Fatal(err)
	}
	mustPut(t, s, 1)
	path := s.segmentPath(1)
	mustClose(t, s)
	opened, err := vfs.Default.Open(path)
	if err != nil {
		t.Fatal(err)
	}
	f := newFile(opened)
	defer f.drop()
	if cached, _ := f.cached(Align); !cached {
		t.Skip("this file system cannot tell what is cached")
	}
	if !isResident(t, f, Align) {
		t.Fatal("a page that was just read is not resident")
	}
	if err := os.RemoveAll(filepath.Join(dir, "idx")); err != nil {
		t.Fatal(err)
	}
	replayed := false
	options.FS = faulty(vfs.Default, func(op errorfs.Op) error {
		if op.Kind == errorfs.OpFileReadAt && op.Offset == Align && !replayed {
			replayed = true
			if isResident(t, f, Align) {
				t.Error("replay reads a record from the page cache")
			}
		}
		return nil
	})
	if s, err = Open(dir, options); err != nil || !replayed {
		t.Fatalf("got %v; the log was replayed: %v", err, replayed)
	}
	defer mustClose(t, s)
	mustHave(t, s, 1)
}

// TestSpareSegmentIsRewritten opens a store whose spare segment has its header only in the page cache, as after a
// failed sync. The disk has the header of a free segment. Blobs that go there must survive the loss of the cache.
func TestSpareSegmentIsRewritten(t *testing.T) {
	mem := vfs.NewMem()
	s := open(t, mem)
	mustPut(t, s, 0)
	if err := s.Prepare(); err != nil {
		t.Fatal(err)
	}
	spare, path := s.next.no, s.segmentPath(s.next.no)
	mustClose(t, s)
	written := false
	s = open(t, faulty(mem, func(op errorfs.Op) error {
		written = written || op.Kind == errorfs.OpFileWriteAt && op.Path == path && op.Offset == 0
		return nil
	}))
	mustPut(t, s, ints(1, 20)...)
	mustClose(t, s)
	if !written {
		f, err := openFile(mem, path, false)
		if err != nil {
			t.Fatal(err)
		}
		var h [Align]byte
		encodeSegmentHeader(h[:], freeMagic, spare, &s.super.uuid)
		if err := f.write(0, h[:]); err != nil {
			t.Fatal(err)
		}
		f.drop()
	}
	s = open(t, mem)
	defer mustClose(t, s)
	mustPut(t, s, ints(20, 40)...) // they would reuse a free segment
	mustHave(t, s, ints(0, 40)...)
}

// TestNoInodes lets a disk with free space create no files. Its store must be unresponsive for that reason
// and not full, must stay readable, and must take blobs again when it can create files.
func TestNoInodes(t *testing.T) {
	onErringDisk(t, func(t *testing.T, d *erringDisk) {
		d.failWhere(syscall.ENOSPC, func(op errorfs.Op) bool {
			if op.Kind != errorfs.OpCreate && op.Kind != errorfs.OpOpen {
				return false
			}
			_, statErr := d.mem.Stat(op.Path)
			return statErr != nil
		})
		var err error
		for n := 20; n < 100 && err == nil; n++ {
			err = put(d.Store, n)
		}
		if !errors.Is(err, cluster.EDISK) || errors.Is(err, cluster.ENOSPC) {
			t.Errorf("the last put has ended with %v, want EDISK", err)
		}
		d.wantFailedAfter(noticed, false)
		if err := d.Unresponsive(); !errors.Is(err, errNoInodes) {
			t.Errorf("the store is unresponsive because of %v", err)
		}
		mustHave(t, d.Store, ints(0, 20)...)
		d.repair()
		d.wantFailedAfter(noticed, false)
		mustPut(t, d.Store, ints(100, 130)...)
	})
}

// TestUnknownSizeFailsDisk lets only statfs fail. The store must stay readable, and out of service until that ends.
func TestUnknownSizeFailsDisk(t *testing.T) {
	onErringDisk(t, func(t *testing.T, d *erringDisk) {
		d.set(func(op errorfs.Op) error {
			if op.Kind == errorfs.OpGetDiskUsage {
				return syscall.ENOENT
			}
			return nil
		})
		if u := d.Usage(); u.Capacity != 0 || u.Free != 0 || !errors.Is(d.Failed(), cluster.EDISK) {
			t.Errorf("got %+v and the failure %v", u, d.Failed())
		}
		time.Sleep(4 * returned)
		if n := d.reopened.Load(); n != 0 || d.Failed() == nil || d.Usage().Blobs != 20 {
			t.Errorf("the store has returned %d times, and has %+v", n, d.Usage())
		}
		d.repair()
		time.Sleep(time.Hour)
		if err := d.Failed(); err != nil {
			t.Error(err)
		}
	})
}
