package hook

import (
	"errors"
	"io"
	"os"
	"sync"
	"time"
)

// The program may be on a file system that hangs. Only its own runs may wait for that.

const (
	// findWait is how long a search for the program may take until its file system counts as hung.
	findWait = time.Second
	// headSize is how much of the program is read before it is started, in bytes.
	headSize = 64 << 10
)

var errHung = errors.New("its file system does not respond")

// A programCheck looks for the program, with one search at a time.
type programCheck struct {
	find func(path string) (string, error)

	mu      sync.Mutex
	running *search // nil between searches
}

// A search is one call of programCheck.find.
type search struct {
	deadline time.Time
	done     chan struct{}
	err      error // valid once done is closed
}

// check returns why the program cannot run, or nil. It returns errHung once a search has taken findWait.
func (c *programCheck) check(path string) error {
	s := c.join(path)
	select {
	case <-s.done:
		return s.err
	case <-time.After(time.Until(s.deadline)):
		return errHung
	}
}

// join returns the running search, and starts one if there is none.
func (c *programCheck) join(path string) *search {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.running != nil {
		return c.running
	}
	s := &search{deadline: time.Now().Add(findWait), done: make(chan struct{})}
	c.running = s
	go func() {
		_, s.err = c.find(path)
		c.mu.Lock()
		defer c.mu.Unlock()
		c.running = nil
		close(s.done)
	}()
	return s
}

// awaitFileSystem returns once the program's file system has answered a read. Go starts a process with vfork, and
// cannot preempt the calling thread until the program is loaded. If the loading hung, the next garbage collection would
// stop the whole server. A read blocks only its caller. Errors are left to the start, which needs no right to read.
func awaitFileSystem(path string) {
	f, err := os.Open(path)
	if err != nil {
		return
	}
	defer f.Close()
	_, _ = io.CopyN(io.Discard, f, headSize)
}
