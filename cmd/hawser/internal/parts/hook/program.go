package hook

import (
	"errors"
	"io"
	"io/fs"
	"os"
	"os/exec"
	"time"

	"github.com/hawserfs/hawser/internal/wait"
)

// The program may be on a file system that hangs. Only its own runs may wait for that.

const (
	// findWait is how long a search for the program may take until its file system counts as hung.
	findWait = time.Second
	// headSize is how much of the program is read before it is started, in bytes.
	headSize = 64 << 10
)

// A programCheck looks for the program, with one search at a time.
type programCheck struct {
	find   func(path string) (string, error)
	search wait.Flight
}

// check returns why the program cannot run, or nil. It returns wait.ErrHung once a search has taken findWait.
func (c *programCheck) check(path string) error {
	return c.search.Do(findWait, func() error {
		_, err := c.find(path)
		return withoutPath(err)
	})
}

// withoutPath removes the program's path from an error. By mistake, addresses.hook can be a command line
// with a password, and a read-only token can read the problems and events that quote the error.
func withoutPath(err error) error {
	if failed, ok := errors.AsType[*exec.Error](err); ok {
		err = failed.Err
	}
	if failed, ok := errors.AsType[*fs.PathError](err); ok {
		err = failed.Err
	}
	return err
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
