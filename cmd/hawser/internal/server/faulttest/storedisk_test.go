package faulttest

import (
	"strings"
	"sync/atomic"
	"syscall"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/cockroachdb/pebble/v2/vfs/errorfs"
)

// A diskFault is the error with which the writes to a disk fail, or 0.
type diskFault struct{ errno atomic.Uintptr }

func (f *diskFault) set(e syscall.Errno) { f.errno.Store(uintptr(e)) }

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
	mem *vfs.MemFS
}

func newStoreDisk() *storeDisk {
	d := &storeDisk{mem: vfs.NewMem()}
	d.FS = errorfs.Wrap(d.mem, errorfs.InjectorFunc(d.inject))
	return d
}

// inject fails the writes to segment files. A full disk can still overwrite, because
// segments are preallocated.
func (d *storeDisk) inject(op errorfs.Op) error {
	if err := d.err(); err == syscall.EIO && op.Kind.ReadOrWrite() == errorfs.OpIsWrite && strings.Contains(op.Path, "seg-") {
		return err
	}
	return nil
}

func (d *storeDisk) GetDiskUsage(string) (vfs.DiskUsage, error) {
	const size = 4 << 30
	if d.err() == syscall.ENOSPC {
		return vfs.DiskUsage{TotalBytes: size, UsedBytes: size}, nil
	}
	return vfs.DiskUsage{TotalBytes: size, AvailBytes: size}, nil
}

// clone returns a copy of the disk's directory dir, with the same fault.
func (d *storeDisk) clone(dir string) (*storeDisk, error) {
	clone := newStoreDisk()
	clone.errno.Store(d.errno.Load())
	_, err := vfs.Clone(d.mem, clone.mem, dir, dir)
	return clone, err
}
