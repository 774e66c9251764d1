package segment

import (
	"errors"
	"io"
	"os"
	"strings"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/hawserfs/hawser/internal/descriptors"
)

// Pebble retries a table that it could not write. But after a failed write of its manifest or of its
// directory, it panics or can never be closed, and the store could not be reopened. Pebble therefore
// sees no such error. Instead the index is detached: from then on, it changes nothing on the disk,
// which keeps a state that a crash could have left. A detached index can be read, updated in memory
// and closed. Store.flushIndex reports that it is not durable.
//
// The index of a store that is loaded for reading only is detached from the start.

var errDetached = errors.New("the index is no longer written")

// detachedBy returns the error that has detached the index, or nil.
func (x *indexing) detachedBy() error {
	if err := x.detached.Load(); err != nil {
		return *err
	}
	return nil
}

// changeIndex makes a change to the index's files, unless the index is detached. A failure detaches it.
func (s *Store) changeIndex(change func() error) {
	if s.indexing.detachedBy() != nil {
		return
	}
	err := change()
	if err == nil {
		return
	}
	s.indexing.detached.CompareAndSwap(nil, &err)
	if s.indexing.inUse.Load() { // otherwise load returns the error
		_ = s.fail("writing the index", err)
	}
}

// detachableFS is the file system of the index. It has every change that Pebble makes without a write-ahead log.
type detachableFS struct {
	vfs.FS
	store *Store
}

// Create implements vfs.FS.
func (x detachableFS) Create(name string, category vfs.DiskWriteCategory) (vfs.File, error) {
	if strings.HasSuffix(name, ".sst") {
		if x.store.indexing.detachedBy() != nil {
			return nil, errDetached
		}
		return x.FS.Create(name, category)
	}
	var f vfs.File
	var err error
	x.store.changeIndex(func() error {
		f, err = x.FS.Create(name, category)
		if descriptors.Exhausted(err) {
			return nil // the caller waits for a descriptor
		}
		return err
	})
	if x.store.indexing.detachedBy() != nil && (f == nil || err != nil) {
		f, err = vfs.NewMem().Create("unwritten", category)
	}
	if err != nil {
		return nil, err
	}
	return detachableFile{f, x.store}, nil
}

// OpenDir implements vfs.FS.
func (x detachableFS) OpenDir(name string) (vfs.File, error) {
	f, err := x.FS.OpenDir(name)
	if err != nil {
		return nil, err
	}
	return detachableFile{f, x.store}, nil
}

// Remove implements vfs.FS. A file that stays does no harm, so a failure does not detach the index.
func (x detachableFS) Remove(name string) error {
	if x.store.indexing.detachedBy() != nil {
		return nil
	}
	return x.FS.Remove(name)
}

// Rename implements vfs.FS.
func (x detachableFS) Rename(from, to string) error {
	x.store.changeIndex(func() error { return x.FS.Rename(from, to) })
	return nil
}

// MkdirAll implements vfs.FS.
func (x detachableFS) MkdirAll(dir string, perm os.FileMode) error {
	x.store.changeIndex(func() error { return x.FS.MkdirAll(dir, perm) })
	return nil
}

// Lock implements vfs.FS. The store's own lock covers the index.
func (x detachableFS) Lock(string) (io.Closer, error) { return io.NopCloser(nil), nil }

// Unwrap implements vfs.FS.
func (x detachableFS) Unwrap() vfs.FS { return x.FS }

// A detachableFile is a directory of the index, or one of its files other than a table.
type detachableFile struct {
	vfs.File
	store *Store
}

// Write implements vfs.File.
func (f detachableFile) Write(p []byte) (int, error) {
	f.store.changeIndex(func() error {
		_, err := f.File.Write(p)
		return err
	})
	return len(p), nil
}

// Preallocate implements vfs.File. The unused write-ahead log needs no space.
func (f detachableFile) Preallocate(int64, int64) error { return nil }

// Sync implements vfs.File.
func (f detachableFile) Sync() error {
	f.store.changeIndex(f.File.Sync)
	return nil
}

// SyncData implements vfs.File.
func (f detachableFile) SyncData() error {
	f.store.changeIndex(f.File.SyncData)
	return nil
}

// SyncTo implements vfs.File.
func (f detachableFile) SyncTo(int64) (fullSync bool, err error) { return true, f.SyncData() }

// Close implements vfs.File.
func (f detachableFile) Close() error {
	err := f.File.Close()
	f.store.changeIndex(func() error { return err })
	return nil
}
