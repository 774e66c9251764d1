package fsm

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"syscall"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/hawserfs/hawser/internal/descriptors"
)

// Unreadable reports whether err says that the disk could not deliver a file's contents or its inode.
// That is so for a bad sector, but also for a disk that fails only for a moment.
func Unreadable(err error) bool {
	failed, ok := errors.AsType[*fs.PathError](err)
	if !ok {
		return false
	}
	errno, ok := errors.AsType[syscall.Errno](failed.Err)
	switch failed.Op {
	case "read":
		return ok
	case "open", "stat":
		return errno == syscall.EIO || errno == syscall.EBADMSG || errno == syscall.EUCLEAN
	}
	return false
}

// OpenCheckpointFile opens a file of a checkpoint. Its tables are those of the state, so a failed read
// has the same consequences as one of the state.
func (m *Machine) OpenCheckpointFile(path string) (io.ReadCloser, error) {
	s := m.current.Load()
	if s == nil {
		return nil, errClosed
	}
	return s.rereading(m.opts.FS).Open(path)
}

// rereading returns a file system whose failed reads reach Options.OnUnreadable, if that is set.
func (s *state) rereading(disk vfs.FS) vfs.FS { return rereadFS{disk, s} }

// A rereadFS passes the failed reads of a state to Options.OnUnreadable. It lies below Pebble, so that
// a lookup, a scan, a command or a compaction continues unharmed if the read succeeds later.
type rereadFS struct {
	vfs.FS
	s *state
}

// Open implements vfs.FS.
func (r rereadFS) Open(name string, opts ...vfs.OpenOption) (vfs.File, error) {
	f, err := r.s.reread(func() (vfs.File, error) {
		return descriptors.Await(func() (vfs.File, error) { return r.FS.Open(name, opts...) })
	})
	if err != nil {
		return nil, err
	}
	return rereadFile{f, r.s}, nil
}

// Unwrap implements vfs.FS.
func (r rereadFS) Unwrap() vfs.FS { return r.FS }

type rereadFile struct {
	vfs.File
	s *state
}

// Read implements vfs.File. A failed read does not advance the file's offset.
func (f rereadFile) Read(p []byte) (int, error) {
	return f.s.reread(func() (int, error) { return f.File.Read(p) })
}

// ReadAt implements vfs.File, and counts the read for Cache.Saturated.
func (f rereadFile) ReadAt(p []byte, off int64) (int, error) {
	reads := &f.s.m.opts.Cache.diskReads
	reads.Add(1)
	defer reads.Add(-1)
	return f.s.reread(func() (int, error) { return f.File.ReadAt(p, off) })
}

// reread calls read, and again for as long as Options.OnUnreadable wants. A state that is being
// opened or closed needs no repetition, because the callers can return the error.
func (s *state) reread[T any](read func() (T, error)) (T, error) {
	v, err := read()
	if err == nil || !Unreadable(err) || s.m.opts.OnUnreadable == nil {
		return v, err
	}
	if inUse := s.m.current.Load() == s || s.obsolete.Load(); !inUse {
		return v, err
	}
	s.m.opts.OnUnreadable(err, func() bool {
		v, err = read()
		return !Unreadable(err)
	})
	if !Unreadable(err) {
		return v, err
	}
	s.flushing.DelayRetry()
	s.corrupt(err)
	return v, fmt.Errorf("%w: %w", pebble.ErrCorruption, err)
}
