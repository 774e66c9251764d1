package fsm

import (
	"errors"
	"fmt"
	"io"
	"strings"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/hawserfs/hawser/internal/fsync"
)

// orderedFS syncs a directory before Pebble creates a marker in it. Pebble creates a manifest,
// syncs it, creates the marker that names it, and only then syncs the directory. On a file
// system where a synced file can still lose its name, a crash could leave only the marker, and
// the store would not open.
type orderedFS struct{ vfs.FS }

// Create implements vfs.FS.
func (o orderedFS) Create(name string, category vfs.DiskWriteCategory) (vfs.File, error) {
	if strings.HasPrefix(o.PathBase(name), "marker.") {
		if err := fsync.DirOn(o.FS, o.PathDir(name)); err != nil {
			return nil, err
		}
	}
	return o.FS.Create(name, category)
}

var errLock = errors.New("failed to lock the state")

// Lock implements vfs.FS. Its error is errLock, so that a state in use is never taken
// for a corrupt one.
func (o orderedFS) Lock(name string) (io.Closer, error) {
	lock, err := o.FS.Lock(name)
	if err != nil {
		return nil, fmt.Errorf("%w: %w", errLock, err)
	}
	return lock, nil
}

// Unwrap implements vfs.FS.
func (o orderedFS) Unwrap() vfs.FS { return o.FS }

func markReady(fs vfs.FS, dir string) error {
	f, err := fs.Create(fs.PathJoin(dir, readyName), vfs.WriteCategoryUnspecified)
	if err != nil {
		return err
	}
	if err := errors.Join(f.Sync(), f.Close()); err != nil {
		return err
	}
	return fsync.DirOn(fs, dir)
}

// syncAll syncs a directory and the files in it.
func syncAll(fs vfs.FS, dir string) error {
	names, err := fs.List(dir)
	if err != nil {
		return err
	}
	for _, name := range names {
		f, err := fs.OpenReadWrite(fs.PathJoin(dir, name), vfs.WriteCategoryUnspecified)
		if err != nil {
			return err
		}
		if err := errors.Join(f.Sync(), f.Close()); err != nil {
			return err
		}
	}
	return fsync.DirOn(fs, dir)
}

// mkdirSynced durably creates a directory and its parents.
func mkdirSynced(fs vfs.FS, dir string) error {
	var made []string // the missing directories, whose parents need a sync
	for p := dir; ; p = fs.PathDir(p) {
		if _, err := fs.Stat(p); err == nil || fs.PathDir(p) == p {
			break
		}
		made = append(made, p)
	}
	if err := fs.MkdirAll(dir, 0o700); err != nil {
		return err
	}
	for _, p := range made {
		if err := fsync.DirOn(fs, fs.PathDir(p)); err != nil {
			return err
		}
	}
	return nil
}
