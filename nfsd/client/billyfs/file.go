package billyfs

import (
	"bytes"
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
	remote *client.File
	name   string
	access uint32 // proto.ShareAccess bits
	append bool
	closed atomic.Bool

	offsetMu sync.Mutex
	offset   int64

	lockMu    sync.Mutex
	lockOwner string
	locked    bool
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

func (f *file) size() (int64, error) {
	a, err := f.client.Getattr(f.ctx, f.remote.FH(), proto.AttrSize)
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
			got, eof, err := f.remote.Read(f.ctx, uint64(off)+uint64(n), p[n:min(len(p), n+f.maxIO)])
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
			if err := f.remote.WriteAll(f.ctx, uint64(f.offset), bytes.Clone(chunk)); err != nil {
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
		return f.remote.Truncate(f.ctx, uint64(size))
	})
}

func (f *file) Lock() error {
	f.lockMu.Lock()
	defer f.lockMu.Unlock()
	return f.do("lock", proto.ShareAccessWrite, func() error {
		err := f.remote.LockWait(f.ctx, f.lockOwner, wholeFile)
		f.locked = f.locked || err == nil
		return err
	})
}

func (f *file) Unlock() error {
	f.lockMu.Lock()
	defer f.lockMu.Unlock()
	return f.do("unlock", 0, func() error {
		if !f.locked {
			return nil
		}
		err := f.remote.Unlock(f.ctx, f.lockOwner, wholeFile)
		f.locked = err != nil
		return err
	})
}

// Close closes the file. The server releases its lock.
func (f *file) Close() error {
	if f.closed.Swap(true) {
		return pathError("close", f.name, os.ErrClosed)
	}
	return pathError("close", f.name, f.remote.Close(f.ctx))
}
