package faulttest

import (
	"math/rand/v2"
	"path/filepath"
	"strings"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/cockroachdb/pebble/v2/vfs/errorfs"

	"github.com/hawserfs/hawser/internal/fsync"
)

// A diskFault is what is wrong with a disk.
type diskFault struct {
	errno   atomic.Uintptr // with which writes fail, or 0
	latency atomic.Int64   // of a write, in ticks
	hang    freezer
}

// write waits for as long as a write takes, and returns its error.
func (f *diskFault) write() error {
	f.hang.pass()
	time.Sleep(time.Duration(f.latency.Load()) * tick)
	return f.err()
}

// set makes writes fail with e instead of hanging, or work if e is 0.
func (f *diskFault) set(e syscall.Errno) {
	f.errno.Store(uintptr(e))
	f.hang.release()
}

// works reports whether writes neither fail nor hang.
func (f *diskFault) works() bool { return f.err() == nil && !f.hang.engaged() }

func (f *diskFault) err() error {
	if e := syscall.Errno(f.errno.Load()); e != 0 {
		return e
	}
	return nil
}

// A storeDisk is the file system of a node's store, in memory.
type storeDisk struct {
	vfs.FS
	diskFault
	readLatency atomic.Int64 // in ticks
	readsQueue  atomic.Bool  // it serves one read at a time
	readsDone   atomic.Int64 // when the queued reads will have ended, in Unix nanoseconds
	onlyReads   atomic.Bool  // a hang spares the writes
	erring      atomic.Bool  // every operation fails with EIO
	mem         *vfs.MemFS
	volatile    bool // it tracks what is synced, which copies a whole file at each sync

	segmentReads atomic.Int64

	bad   atomic.Pointer[badRange]
	limit atomic.Pointer[uint64] // see limitTo; nil means that the disk never fills
	bays  map[string]*bay        // by directory, if the node has disks of their own sizes
}

// A bay is one of several disks that share a storeDisk.
type bay struct {
	dir  string
	size uint64      // bytes; the store's own accounting keeps it within them
	dead atomic.Bool // every operation fails with EIO
}

// isDead reports whether a path is on a dead bay.
func (d *storeDisk) isDead(path string) bool {
	for _, b := range d.bays {
		if b.dead.Load() && strings.HasPrefix(path, b.dir) {
			return true
		}
	}
	return false
}

func newStoreDisk(volatile bool) *storeDisk {
	d := &storeDisk{volatile: volatile}
	if volatile {
		d.use(vfs.NewCrashableMem())
	} else {
		d.use(vfs.NewMem())
	}
	return d
}

func (d *storeDisk) use(mem *vfs.MemFS) {
	d.mem, d.FS = mem, errorfs.Wrap(mem, errorfs.InjectorFunc(d.inject))
}

// mkdirDurably creates a directory that survives a power cut, like a mount point.
func (d *storeDisk) mkdirDurably(dir string) error {
	err := d.mem.MkdirAll(dir, 0o700)
	for ; err == nil && dir != "/"; dir = filepath.Dir(dir) {
		err = fsync.DirOn(d.mem, filepath.Dir(dir))
	}
	return err
}

// inject fails the writes to segment files. A full disk can still overwrite, because
// segments are preallocated. A hung disk blocks only calls that are made without a mutex.
func (d *storeDisk) inject(op errorfs.Op) error {
	if d.erring.Load() || d.bad.Load().fails(op) || d.isDead(op.Path) {
		return syscall.EIO
	}
	if op.Kind == errorfs.OpFileReadAt && strings.Contains(op.Path, "seg-") {
		d.segmentReads.Add(1)
	}
	probed := strings.HasSuffix(op.Path, "/probe") || strings.HasSuffix(op.Path, "/super")
	if probed || strings.Contains(op.Path, "seg-") {
		switch {
		case op.Kind == errorfs.OpFileSyncData && !d.onlyReads.Load():
			d.hang.pass()
			time.Sleep(time.Duration(d.latency.Load()) * tick)
		case op.Kind == errorfs.OpFileReadAt:
			d.hang.pass()
			time.Sleep(d.nextRead())
		}
	}
	if err := d.err(); err == syscall.EIO && op.Kind.ReadOrWrite() == errorfs.OpIsWrite && strings.Contains(op.Path, "seg-") {
		return err
	}
	return nil
}

// nextRead returns how long a read that begins now takes.
func (d *storeDisk) nextRead() time.Duration {
	latency := time.Duration(d.readLatency.Load()) * tick
	for d.readsQueue.Load() {
		now, before := time.Now().UnixNano(), d.readsDone.Load()
		done := max(now, before) + int64(latency)
		if d.readsDone.CompareAndSwap(before, done) {
			return time.Duration(done - now)
		}
	}
	return latency
}

// limitTo shrinks the disk, so that it has room for n more segments of smallSegment bytes.
func (d *storeDisk) limitTo(dir string, n uint64) {
	d.limit.Store(new(d.segmentBytes(dir) + n*smallSegment))
}

func (d *storeDisk) segmentBytes(dir string) (n uint64) {
	names, _ := d.mem.List(dir) // a missing directory takes no space
	for _, name := range names {
		if strings.HasPrefix(name, "seg-") || strings.HasPrefix(name, "free-") {
			n += smallSegment
		}
	}
	return n
}

func (d *storeDisk) GetDiskUsage(dir string) (vfs.DiskUsage, error) {
	if b := d.bays[dir]; b != nil {
		return vfs.DiskUsage{TotalBytes: b.size, AvailBytes: b.size}, nil
	}
	if limit := d.limit.Load(); limit != nil {
		used := min(*limit, d.segmentBytes(dir))
		return vfs.DiskUsage{TotalBytes: *limit, UsedBytes: used, AvailBytes: *limit - used}, nil
	}
	const size = 4 << 30
	if d.err() == syscall.ENOSPC {
		return vfs.DiskUsage{TotalBytes: size, UsedBytes: size}, nil
	}
	return vfs.DiskUsage{TotalBytes: size, AvailBytes: size}, nil
}

// afterCrash returns a copy of the disk's directory dir, with the same fault. If the power
// was cut, the copy of a volatile disk lacks what was not synced.
func (d *storeDisk) afterCrash(dir string, powerCut bool) (*storeDisk, error) {
	clone := newStoreDisk(d.volatile)
	clone.bays = d.bays
	clone.errno.Store(d.errno.Load())
	switch {
	case !d.volatile:
		_, err := vfs.Clone(d.mem, clone.mem, dir, dir)
		return clone, err
	case powerCut:
		clone.use(d.mem.CrashClone(vfs.CrashCloneCfg{}))
	default:
		clone.use(d.mem.CrashClone(vfs.CrashCloneCfg{UnsyncedDataPercent: 100, RNG: rand.New(rand.NewPCG(0, 0))}))
	}
	return clone, nil
}
