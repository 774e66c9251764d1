package syncwrite

import (
	"errors"
	"os"
	"slices"
	"sync"

	"golang.org/x/sys/unix"
)

const (
	// maxRings bounds the asynchronous writes in progress. Each ring keeps a file descriptor.
	maxRings = 16
	// maxWrite keeps a write's length within the field of a request.
	maxWrite = 1 << 30
)

// errNotWritten means that a write is not in progress, and that ordinary calls must repeat it whole.
var errNotWritten = errors.New("the ring has not completed the write")

// ringErrors are the results of a request that say nothing about the disk. The kernel cancels a request
// when the thread that submitted it ends.
var ringErrors = []error{unix.ECANCELED, unix.EINTR, unix.EAGAIN, unix.EINVAL, unix.EOPNOTSUPP}

// rings holds the process's rings. One that fails is not replaced, so a system that refuses them is
// asked only maxRings times.
var rings struct {
	mu    sync.Mutex
	idle  []*ring
	tried int // calls of newRing
}

// writeInRing writes b durably, or returns errNotWritten or the disk's error.
func writeInRing(f *os.File, b []byte, offset int64) error {
	if len(b) == 0 || len(b) > maxWrite {
		return errNotWritten
	}
	r := takeRing()
	if r == nil {
		return errNotWritten
	}
	n, err := r.write(f, b, offset)
	switch {
	case errors.Is(err, errRefused):
		r.close()
		return errNotWritten
	case err == nil && n < len(b), slices.Contains(ringErrors, err):
		err = errNotWritten
	case err != nil:
		err = &os.PathError{Op: "write", Path: f.Name(), Err: err}
	}
	rings.mu.Lock()
	defer rings.mu.Unlock()
	rings.idle = append(rings.idle, r)
	return err
}

// takeRing returns an idle ring, or nil.
func takeRing() *ring {
	rings.mu.Lock()
	defer rings.mu.Unlock()
	if n := len(rings.idle); n > 0 {
		r := rings.idle[n-1]
		rings.idle = rings.idle[:n-1]
		return r
	}
	if rings.tried == maxRings {
		return nil
	}
	rings.tried++
	r, _ := newRing() // ordinary calls work without it
	return r
}
