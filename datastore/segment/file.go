package segment

import (
	"errors"
	"fmt"
	"io"
	"sync"
	"sync/atomic"

	"github.com/cockroachdb/pebble/v2/vfs"
	"golang.org/x/sys/unix"

	"github.com/hawserfs/hawser/datastore/bufpool"
)

// A file is a reference-counted segment file.
//
// It is written with direct I/O where possible. Buffered writes would allocate pages, copy the
// data, and make all writers of the segment contend for one lock. Small writes are direct too,
// so that no dirty page can conflict with a direct write. Reads use the page cache.
type file struct {
	vfs.File
	fd       int         // -1 if the file system has no descriptors
	direct   int         // descriptor for direct writes, or -1
	buffered atomic.Bool // direct writes have failed with EINVAL
	refs     atomic.Int32

	advising sync.Mutex  // serializes changes of random
	random   atomic.Bool // the kernel's read-ahead is off
}

func openFile(fs vfs.FS, name string, buffered bool) (*file, error) {
	f, err := fs.OpenReadWrite(name, vfs.WriteCategoryUnspecified)
	if err != nil {
		return nil, err
	}
	r := newFile(f)
	if r.fd >= 0 && !buffered {
		r.direct = openDirect(r.fd)
	}
	return r, nil
}

// newFile wraps an open file. The caller holds the only reference.
func newFile(f vfs.File) *file {
	r := &file{File: f, fd: -1, direct: -1}
	if d := f.Fd(); d != vfs.InvalidFd {
		r.fd = int(d)
	}
	r.refs.Store(1)
	return r
}

// openDirect reopens a file for direct I/O, or returns -1 if that is not possible.
func openDirect(fd int) int {
	name := fmt.Sprintf("/proc/self/fd/%d", fd)
	for {
		fd, err := unix.Open(name, unix.O_RDWR|unix.O_DIRECT|unix.O_CLOEXEC, 0)
		if err == nil {
			return fd
		}
		if err != unix.EINTR {
			return -1
		}
	}
}

func (f *file) hold() { f.refs.Add(1) }

func (f *file) drop() {
	if f.refs.Add(-1) == 0 {
		if f.direct >= 0 {
			unix.Close(f.direct)
		}
		f.Close()
	}
}

// zeros pads payloads. It is never written to.
var zeros [1 << 20]byte

// write writes b at off. Both off and the length are multiples of Align.
func (f *file) write(off int64, b []byte) error {
	if f.fd < 0 {
		_, err := f.WriteAt(b, off)
		return err
	}
	if f.direct >= 0 && !f.buffered.Load() {
		err := writeDirect(f.direct, off, b)
		if err != unix.EINVAL {
			return err
		}
		// The file system does not support direct writes after all, or needs a larger alignment.
		f.buffered.Store(true)
	}
	return pwrite(f.fd, off, b)
}

// writeDirect writes b with direct I/O. That needs aligned memory, so an unaligned b is copied
// first.
func writeDirect(fd int, off int64, b []byte) error {
	if bufpool.Aligned(b) {
		return pwrite(fd, off, b)
	}
	buf := bufpool.Get(len(b))
	defer buf.Release()
	copy(buf.B, b)
	return pwrite(fd, off, buf.B)
}

func pwrite(fd int, off int64, b []byte) error {
	for len(b) > 0 {
		n, err := unix.Pwrite(fd, b, off)
		if err == unix.EINTR {
			continue
		}
		if err != nil {
			return err
		}
		if n == 0 {
			return io.ErrShortWrite
		}
		off, b = off+int64(n), b[n:]
	}
	return nil
}

// readFull reads len(p) bytes at off. Bytes beyond the end of the file read as zeros.
func (f *file) readFull(p []byte, off int64) error {
	n, err := f.ReadAt(p, off)
	if errors.Is(err, io.EOF) {
		clear(p[n:])
		return nil
	}
	return err
}

// adviseRandom turns the kernel's read-ahead off or on. The kernel would take a random
// read that follows a cached page for a sequential one. Concurrent readers share the
// setting, which affects only how much is read.
func (f *file) adviseRandom(random bool) {
	if f.fd < 0 || f.random.Load() == random {
		return
	}
	advice := unix.FADV_NORMAL
	if random {
		advice = unix.FADV_RANDOM
	}
	f.advising.Lock()
	defer f.advising.Unlock()
	_ = unix.Fadvise(f.fd, 0, 0, advice) // only a hint
	f.random.Store(random)
}

// dropCache removes the file's clean pages from the page cache.
func (f *file) dropCache() error {
	if f.fd < 0 {
		return nil
	}
	return unix.Fadvise(f.fd, 0, 0, unix.FADV_DONTNEED)
}

// allocate extends the file to size bytes, and reserves the space if the file system supports
// it. It does not fill the file with zeros, which would double the bytes written.
func (f *file) allocate(size int64) error {
	if f.fd < 0 {
		return nil
	}
	err := unix.Fallocate(f.fd, 0, 0, size)
	if errors.Is(err, unix.EOPNOTSUPP) || errors.Is(err, unix.ENOSYS) {
		return unix.Ftruncate(f.fd, size)
	}
	return err
}

var errNoHoles = errors.New("the file system cannot punch holes")

// punch turns [off, off+n) into a hole, which reads as zeros.
func (f *file) punch(off, n int64) error {
	if f.fd < 0 {
		for n > 0 {
			k := min(n, int64(len(zeros)))
			if _, err := f.WriteAt(zeros[:k], off); err != nil {
				return err
			}
			off, n = off+k, n-k
		}
		return nil
	}
	err := unix.Fallocate(f.fd, unix.FALLOC_FL_PUNCH_HOLE|unix.FALLOC_FL_KEEP_SIZE, off, n)
	if errors.Is(err, unix.EOPNOTSUPP) || errors.Is(err, unix.ENOSYS) {
		return errNoHoles
	}
	return err
}

// nextData returns the first offset in [off, end) that may hold data, or end.
func (f *file) nextData(off, end int64) int64 {
	if f.fd < 0 {
		return off
	}
	n, err := unix.Seek(f.fd, off, unix.SEEK_DATA)
	if errors.Is(err, unix.ENXIO) {
		return end
	}
	if err != nil || n < off {
		return off
	}
	return min(n&^(Align-1), end)
}
