package segment

import (
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"sync/atomic"

	"github.com/cockroachdb/pebble/v2/vfs"
	"golang.org/x/sys/unix"
)

// A pinnedFS keeps a store in the directory that it has opened. After a mount over the store or a lazy
// unmount, the store's path can lead to another store, whose files have the same names. Flushing the
// index or reclaiming space would destroy those files.
//
// A pinnedFS then reaches the directory through its descriptor. Otherwise it uses the ordinary paths,
// because errors quote them. A mount can therefore still divert an operation that is just starting.
// The methods cover the operations that a store and its index use, except for GetDiskUsage.
type pinnedFS struct {
	vfs.FS
	dir string
	pin atomic.Pointer[pin] // nil while the store is not open, and on a simulated file system
}

// A pin is an open directory.
type pin struct {
	fd   int
	stat unix.Stat_t
}

// pinDir pins the directory that the path leads to now. It must not run concurrently with itself or with unpin.
func (p *pinnedFS) pinDir() error {
	if p.FS != vfs.Default {
		return nil
	}
	fd, err := unix.Open(p.dir, unix.O_PATH|unix.O_DIRECTORY|unix.O_CLOEXEC, 0)
	if err != nil {
		return &os.PathError{Op: "open", Path: p.dir, Err: err}
	}
	next := &pin{fd: fd}
	if err := unix.Fstat(fd, &next.stat); err != nil {
		unix.Close(fd)
		return &os.PathError{Op: "stat", Path: p.dir, Err: err}
	}
	if old := p.pin.Load(); old != nil {
		// The descriptor keeps its number, because a resolved path may be in use.
		defer unix.Close(fd)
		if err := unix.Dup3(fd, old.fd, unix.O_CLOEXEC); err != nil {
			return os.NewSyscallError("dup3", err)
		}
		next.fd = old.fd
	}
	p.pin.Store(next)
	return nil
}

func (p *pinnedFS) unpin() {
	if old := p.pin.Swap(nil); old != nil {
		unix.Close(old.fd)
	}
}

// detour returns another path to the pinned directory if its own path no longer leads there, or else "".
func (p *pinnedFS) detour() string {
	pinned := p.pin.Load()
	if pinned == nil {
		return ""
	}
	var found unix.Stat_t
	err := unix.Stat(p.dir, &found)
	same := found.Dev == pinned.stat.Dev && found.Ino == pinned.stat.Ino
	replaced := err == nil && !same
	if replaced || errors.Is(err, unix.ENOENT) {
		return fmt.Sprintf("/proc/self/fd/%d", pinned.fd)
	}
	return ""
}

// resolve returns the path under which a file of the store can be reached now.
func (p *pinnedFS) resolve(name string) string {
	dir := p.detour()
	if dir == "" {
		return name
	}
	rest, err := filepath.Rel(p.dir, name)
	if err != nil || !filepath.IsLocal(rest) {
		return name
	}
	return filepath.Join(dir, rest)
}

// Rename implements vfs.FS.
func (p *pinnedFS) Rename(from, to string) error { return p.FS.Rename(p.resolve(from), p.resolve(to)) }

// Unwrap implements vfs.FS.
func (p *pinnedFS) Unwrap() vfs.FS { return p.FS }

// Create implements vfs.FS.
func (p *pinnedFS) Create(name string, category vfs.DiskWriteCategory) (vfs.File, error) {
	return p.FS.Create(p.resolve(name), category)
}

// Open implements vfs.FS.
func (p *pinnedFS) Open(name string, opts ...vfs.OpenOption) (vfs.File, error) {
	return p.FS.Open(p.resolve(name), opts...)
}

// OpenReadWrite implements vfs.FS.
func (p *pinnedFS) OpenReadWrite(name string, category vfs.DiskWriteCategory, opts ...vfs.OpenOption) (vfs.File, error) {
	return p.FS.OpenReadWrite(p.resolve(name), category, opts...)
}

// OpenDir implements vfs.FS.
func (p *pinnedFS) OpenDir(name string) (vfs.File, error) { return p.FS.OpenDir(p.resolve(name)) }

// Remove implements vfs.FS.
func (p *pinnedFS) Remove(name string) error { return p.FS.Remove(p.resolve(name)) }

// RemoveAll implements vfs.FS.
func (p *pinnedFS) RemoveAll(name string) error { return p.FS.RemoveAll(p.resolve(name)) }

// MkdirAll implements vfs.FS.
func (p *pinnedFS) MkdirAll(name string, perm os.FileMode) error {
	return p.FS.MkdirAll(p.resolve(name), perm)
}

var errInUse = errors.New("it is already open, in another process or under another path")

// Lock implements vfs.FS. On the real file system, it takes an open file description lock. Pebble's lock
// belongs to the process, and so admits a second store that reaches the same directory by another path.
// Pebble also opens the file under a global mutex, so a disk that hangs would keep every database from opening.
// The two kinds of lock exclude each other, so an earlier release still cannot open a store that is in use.
func (p *pinnedFS) Lock(name string) (io.Closer, error) {
	if p.FS != vfs.Default {
		return p.FS.Lock(name)
	}
	f, err := os.Create(p.resolve(name))
	if err != nil {
		return nil, err
	}
	lock := fileLock{f}
	err = lock.set(unix.F_WRLCK)
	if errors.Is(err, unix.EAGAIN) {
		err = errInUse
	}
	if err != nil {
		return nil, errors.Join(err, f.Close())
	}
	return lock, nil
}

// A fileLock is a lock on the whole of an open file.
type fileLock struct{ file *os.File }

func (l fileLock) set(kind int16) error {
	return unix.FcntlFlock(l.file.Fd(), unix.F_OFD_SETLK, &unix.Flock_t{Type: kind})
}

// Close unlocks the file first, because a child process shares the lock between its fork and its exec.
func (l fileLock) Close() error {
	err := l.set(unix.F_UNLCK)
	return errors.Join(err, l.file.Close())
}

// List implements vfs.FS.
func (p *pinnedFS) List(name string) ([]string, error) { return p.FS.List(p.resolve(name)) }

// Stat implements vfs.FS.
func (p *pinnedFS) Stat(name string) (vfs.FileInfo, error) { return p.FS.Stat(p.resolve(name)) }
