package billyfs

import (
	"bytes"
	"context"
	"errors"
	"io"
	"math"
	"os"
	"slices"
	"sync"
	"sync/atomic"
	"syscall"

	"github.com/hawserfs/hawser/nfsd/client"
	"github.com/hawserfs/hawser/nfsd/proto"
)

var wholeFile = client.Range{Type: proto.WriteLt, Length: math.MaxUint64}

// file implements billy.File.
type file struct {
	*session
	handle *handle
	name   string
	access uint32 // proto.ShareAccess bits
	append bool
	closed atomic.Bool

	offsetMu sync.Mutex
	offset   int64

	lockMu    sync.Mutex
	lockOwner string
	locked    atomic.Bool
}

func (f *file) Name() string { return f.name }

// do calls fn if the file is open with the given access.
func (f *file) do(op string, access uint32, fn func() error) error {
	switch {
	case f.closed.Load():
		return pathError(op, f.name, os.ErrClosed)
	case f.access&access != access:
		return pathError(op, f.name, syscall.EBADF)
	}
	return pathError(op, f.name, fn())
}

// use calls fn with the open file, wherever its volume is. If the server has released the open, use
// opens the file again, unless a lock was lost too.
func (f *file) use(fn func(*client.File) error) error {
	for reopened := false; ; reopened = true {
		lost := f.handle.openFile()
		err := f.call(f.handle, f.handle.withOpen(fn))
		futile := reopened && !errors.Is(err, errLeftBehind)
		if !released(err) || futile {
			return err
		}
		if f.locked.Load() {
			return syscall.EIO
		}
		if err := f.reopen(lost); err != nil {
			return err
		}
	}
}

// released reports whether err says that the server no longer has the state of a file.
func released(err error) bool {
	status, _ := errors.AsType[proto.Status](err)
	return slices.Contains([]proto.Status{proto.ErrBadStateid, proto.ErrStaleStateid, proto.ErrExpired, proto.ErrAdminRevoked}, status)
}

// reopen replaces the open file lost, unless another call has replaced it or closed the file.
func (f *file) reopen(lost *client.File) error {
	h := f.handle
	var fresh *client.File
	var server *client.Client
	err := f.call(h, func(c *client.Client) (err error) {
		server = c
		fresh, _, err = c.OpenHandle(f.ctx, h.fh, &client.OpenHow{Access: f.access, Owner: newOpenOwner()})
		return err
	})
	if err != nil {
		return err
	}
	h.mu.Lock()
	unused, left := fresh, h.server != server
	if h.open == lost && !left && !f.closed.Load() {
		unused, left = lost, h.left
		h.open, h.left = fresh, false
	}
	h.mu.Unlock()
	if left {
		unused.Forget() // its server may be gone
	} else {
		_ = unused.Close(f.ctx) // so that it is not reclaimed
	}
	return nil
}

func (f *file) size() (int64, error) {
	a, err := f.getattr(f.handle, proto.AttrSize)
	return int64(a.Size), err
}

func (f *file) Read(p []byte) (int, error) {
	f.offsetMu.Lock()
	defer f.offsetMu.Unlock()
	n, err := f.ReadAt(p, f.offset)
	f.offset += int64(n)
	if n > 0 && err == io.EOF {
		err = nil
	}
	return n, err
}

func (f *file) ReadAt(p []byte, off int64) (n int, err error) {
	err = f.do("read", proto.ShareAccessRead, func() error {
		if off < 0 {
			return syscall.EINVAL
		}
		for n < len(p) {
			got, eof := 0, false
			err := f.use(func(remote *client.File) (err error) {
				got, eof, err = remote.Read(f.ctx, uint64(off)+uint64(n), p[n:min(len(p), n+f.maxIO)])
				return err
			})
			if n += got; err != nil || eof {
				return err
			}
			if got == 0 {
				return io.ErrNoProgress
			}
		}
		return nil
	})
	if err == nil && n < len(p) {
		err = io.EOF
	}
	return n, err
}

func (f *file) Write(p []byte) (n int, err error) {
	f.offsetMu.Lock()
	defer f.offsetMu.Unlock()
	err = f.do("write", proto.ShareAccessWrite, func() error {
		if f.append {
			f.appendMu.Lock()
			defer f.appendMu.Unlock()
			end, err := f.size()
			if err != nil {
				return err
			}
			f.offset = end
		}
		for chunk := range slices.Chunk(p, f.maxIO) {
			// A canceled request can still be sent after the caller has reused p.
			own := bytes.Clone(chunk)
			err := f.use(func(remote *client.File) error { return remote.WriteAll(f.ctx, uint64(f.offset), own) })
			if err != nil {
				return err
			}
			n += len(chunk)
			f.offset += int64(len(chunk))
		}
		return nil
	})
	return n, err
}

func (f *file) Seek(offset int64, whence int) (int64, error) {
	f.offsetMu.Lock()
	defer f.offsetMu.Unlock()
	err := f.do("seek", 0, func() error {
		switch whence {
		case io.SeekStart:
		case io.SeekCurrent:
			offset += f.offset
		case io.SeekEnd:
			end, err := f.size()
			if err != nil {
				return err
			}
			offset += end
		default:
			return syscall.EINVAL
		}
		if offset < 0 {
			return syscall.EINVAL
		}
		f.offset = offset
		return nil
	})
	return f.offset, err
}

func (f *file) Truncate(size int64) error {
	return f.do("truncate", proto.ShareAccessWrite, func() error {
		if size < 0 {
			return syscall.EINVAL
		}
		return f.truncate(uint64(size))
	})
}

func (f *file) truncate(size uint64) error {
	return f.use(func(remote *client.File) error { return remote.Truncate(f.ctx, size) })
}

func (f *file) Lock() error {
	f.lockMu.Lock()
	defer f.lockMu.Unlock()
	return f.do("lock", proto.ShareAccessWrite, func() error {
		err := f.use(func(remote *client.File) error { return remote.LockWait(f.ctx, f.lockOwner, wholeFile) })
		if err == nil {
			f.locked.Store(true)
		}
		return err
	})
}

// Unlock releases the file's lock. It fails with EIO if the lock was lost, and the file is then usable again.
func (f *file) Unlock() error {
	f.lockMu.Lock()
	defer f.lockMu.Unlock()
	return f.do("unlock", 0, func() error {
		if !f.locked.Load() {
			return nil
		}
		unlock := func(remote *client.File) error { return remote.Unlock(f.ctx, f.lockOwner, wholeFile) }
		err := f.call(f.handle, f.handle.withOpen(unlock))
		f.locked.Store(err != nil && !released(err))
		if released(err) {
			return syscall.EIO
		}
		return err
	})
}

// Close closes the file. The server releases its lock.
func (f *file) Close() error {
	if f.closed.Swap(true) {
		return pathError("close", f.name, os.ErrClosed)
	}
	err := f.closeFile(f.ctx, f.handle)
	if released(err) && f.locked.Load() {
		err = syscall.EIO
	} else if released(err) {
		err = nil
	}
	return pathError("close", f.name, err)
}

// closeFile closes the open file of h. If ctx ends first, the session closes it later.
func (s *session) closeFile(ctx context.Context, h *handle) error {
	err := s.callUntil(ctx, h, h.withOpen(func(remote *client.File) error { return remote.Close(ctx) }))
	if ctx.Err() == nil {
		s.release(h)
	}
	return err
}
