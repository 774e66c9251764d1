package syncwrite

import (
	"errors"
	"fmt"
	"os"
	"runtime"
	"sync/atomic"
	"syscall"
	"time"
	"unsafe"

	"golang.org/x/sys/unix"
)

// These constants and the types below are from linux/io_uring.h.
const (
	featureNativeWorkers = 1 << 9 // Linux 5.12: the workers are threads of the process, and end before it does
	offsetOfRequests     = 0x10000000
	opcodeWrite          = 23
	flagAsync            = 1 << 4 // a kernel thread executes the request, so submitting it never blocks
)

// parameters is a struct io_uring_params. The fields of sq and cq are offsets in the queues' mapping.
type parameters struct {
	_, cqEntries uint32
	_            [3]uint32
	features     uint32
	_            [4]uint32
	sq           struct {
		_, tail uint32
		_       [4]uint32
		array   uint32
		_       [3]uint32
	}
	cq struct {
		head, tail uint32
		_          [3]uint32
		entries    uint32
		_          [4]uint32
	}
}

// A request is a struct io_uring_sqe.
type request struct {
	opcode, flags    uint8
	_                uint16
	fd               int32
	offset, address  uint64
	length, syncMode uint32
	_                [4]uint64
}

// A completion is a struct io_uring_cqe.
type completion struct {
	_      uint64
	result int32 // the bytes written, or a negated errno
	_      uint32
}

// errRefused means that the kernel has not accepted a request. The ring must not be used again.
var errRefused = errors.New("io_uring has refused the request")

// A ring is an io_uring instance with room for one request.
type ring struct {
	parameters
	fd       uintptr
	file     *os.File // fd, in the network poller
	poller   syscall.RawConn
	queues   []byte
	requests []byte
	data     []byte // of the write in progress; this keeps it off the stack, which can move
}

func newRing() (*ring, error) {
	r := &ring{}
	var errno unix.Errno
	r.fd, _, errno = unix.Syscall(unix.SYS_IO_URING_SETUP, 1, uintptr(unsafe.Pointer(&r.parameters)), 0)
	if errno != 0 {
		return nil, errno
	}
	err := unix.SetNonblock(int(r.fd), true)
	r.file = os.NewFile(r.fd, "io_uring")
	if err == nil {
		err = r.attach()
	}
	if err != nil {
		r.close()
		return nil, err
	}
	return r, nil
}

// attach maps the ring's memory, and checks that the poller has accepted the ring.
func (r *ring) attach() (err error) {
	if r.features&featureNativeWorkers == 0 {
		return errors.ErrUnsupported
	}
	const access = unix.PROT_READ | unix.PROT_WRITE
	size := max(r.sq.array+4, r.cq.entries+r.cqEntries*uint32(unsafe.Sizeof(completion{})))
	r.queues, err = unix.Mmap(int(r.fd), 0, int(size), access, unix.MAP_SHARED)
	if err != nil {
		return err
	}
	r.requests, err = unix.Mmap(int(r.fd), offsetOfRequests, int(unsafe.Sizeof(request{})), access, unix.MAP_SHARED)
	if err != nil {
		return err
	}
	r.word(r.sq.array).Store(0) // the index of the only request
	r.poller, err = r.file.SyscallConn()
	return errors.Join(err, r.file.SetReadDeadline(time.Time{}))
}

func (r *ring) word(offset uint32) *atomic.Uint32 {
	return (*atomic.Uint32)(unsafe.Pointer(&r.queues[offset]))
}

// write is pwritev2(2) with RWF_DSYNC. When it returns, the kernel no longer uses b.
func (r *ring) write(f *os.File, b []byte, offset int64) (int, error) {
	defer runtime.KeepAlive(f)
	r.data = b
	defer func() { r.data = nil }()
	*(*request)(unsafe.Pointer(&r.requests[0])) = request{
		opcode: opcodeWrite, flags: flagAsync, fd: int32(f.Fd()), offset: uint64(offset),
		address: uint64(uintptr(unsafe.Pointer(&b[0]))), length: uint32(len(b)), syncMode: unix.RWF_DSYNC,
	}
	r.word(r.sq.tail).Add(1)
	submitted, _, errno := unix.RawSyscall6(unix.SYS_IO_URING_ENTER, r.fd, 1, 0, 0, 0, 0)
	if submitted != 1 {
		return 0, fmt.Errorf("%w: %v", errRefused, errno)
	}
	result := r.await().result
	if result < 0 {
		return 0, unix.Errno(-result)
	}
	return int(result), nil
}

// await returns the completion of the submitted request. It never gives up, because a write that
// was left in progress could later overwrite another.
func (r *ring) await() completion {
	head, tail := r.word(r.cq.head), r.word(r.cq.tail)
	completed := func(uintptr) bool { return tail.Load() != head.Load() }
	for r.poller.Read(completed) != nil && !completed(r.fd) {
		time.Sleep(time.Millisecond)
	}
	entries := unsafe.Slice((*completion)(unsafe.Pointer(&r.queues[r.cq.entries])), r.cqEntries)
	done := entries[head.Load()%r.cqEntries]
	head.Add(1)
	return done
}

func (r *ring) close() {
	_ = unix.Munmap(r.queues) // this fails only for what was never mapped
	_ = unix.Munmap(r.requests)
	_ = r.file.Close()
}
