// Package syncwrite makes small, frequent writes durable without holding a thread in a system call.
//
// While a thread is in a system call, Go's monitor thread wakes every 20 µs to look at it. In an otherwise
// idle process, that causes half of the wake-ups of a Raft commit. So a write to a slow disk is left to
// io_uring(7), and the goroutine waits in the network poller. Where the kernel or a container forbids
// io_uring, ordinary calls do the same work.
//
// The older io_submit(2) cannot write through the page cache without blocking, and a raw system call
// would stop the garbage collector, and with it the process, for as long as a disk hangs.
package syncwrite

import (
	"errors"
	"os"
	"time"

	"golang.org/x/sys/unix"
)

// quickWrite is the longest write for which ordinary calls are cheaper than a ring.
const quickWrite = 100 * time.Microsecond

// A Writer writes to the files of one disk. The zero value is ready for use. It is not safe for
// concurrent use.
type Writer struct {
	slow bool // the previous write took longer than quickWrite
}

// WriteAt writes b to f, and returns when b is durable. Other data in f may not be. blocked reports
// whether it has made an ordinary system call, after which another one costs little.
func (w *Writer) WriteAt(f *os.File, b []byte, offset int64) (blocked bool, err error) {
	began := time.Now()
	err = errNotWritten
	if w.slow {
		err = writeInRing(f, b, offset)
	}
	blocked = errors.Is(err, errNotWritten)
	if blocked {
		err = WriteAndSync(f, b, offset)
	}
	w.slow = time.Since(began) > quickWrite
	return blocked, err
}

// WriteAndSync writes b to f with ordinary calls, and returns when all data in f is durable.
func WriteAndSync(f *os.File, b []byte, offset int64) error {
	if _, err := f.WriteAt(b, offset); err != nil {
		return err
	}
	for {
		switch err := unix.Fdatasync(int(f.Fd())); {
		case err == nil:
			return nil
		case !errors.Is(err, unix.EINTR):
			return &os.PathError{Op: "sync", Path: f.Name(), Err: err}
		}
	}
}
