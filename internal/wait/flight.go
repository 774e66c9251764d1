package wait

import (
	"errors"
	"sync"
	"time"
)

// ErrHung is the error of a call that has not returned in time.
var ErrHung = errors.New("its file system does not respond")

// LogPatience is how long a command or a stop waits for one write to a log file.
const LogPatience = 5 * time.Second

// A Flight makes a call that can hang in a file system, one at a time. The zero value is ready for use.
type Flight struct {
	mu      sync.Mutex
	running *flightCall // nil between calls
}

type flightCall struct {
	deadline time.Time
	done     chan struct{}
	err      error // valid once done is closed
}

// Do returns the error of the running call, and starts call if there is none. Once that call has
// taken limit, Do returns ErrHung without waiting, so a hang costs only one thread and one delay.
func (f *Flight) Do(limit time.Duration, call func() error) error {
	c, _ := f.join(limit, call)
	if !c.returnsInTime() {
		return ErrHung
	}
	return c.err
}

// DoInTurn is Do for a call that no other call can stand for: it starts call after the running ones.
// After ErrHung, call is either still running or will never start.
func (f *Flight) DoInTurn(limit time.Duration, call func() error) error {
	for {
		c, started := f.join(limit, call)
		if !c.returnsInTime() {
			return ErrHung
		}
		if started {
			return c.err
		}
	}
}

func (c *flightCall) returnsInTime() bool {
	select {
	case <-c.done:
		return true
	case <-time.After(time.Until(c.deadline)):
		return false
	}
}

func (f *Flight) join(limit time.Duration, call func() error) (_ *flightCall, started bool) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.running != nil {
		return f.running, false
	}
	c := &flightCall{deadline: time.Now().Add(limit), done: make(chan struct{})}
	f.running = c
	go func() {
		c.err = call()
		f.mu.Lock()
		defer f.mu.Unlock()
		f.running = nil
		close(c.done)
	}()
	return c, true
}
