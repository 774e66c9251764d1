package remotes

import (
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/hawserfs/hawser/internal/objstore"
	"github.com/hawserfs/hawser/internal/wait"
)

const (
	// failureThreshold is how many transient failures in a row make a problem.
	failureThreshold = 3
	// requestFaultAge and dataFaultAge are how long a problem is shown after it last occurred.
	requestFaultAge = 2 * time.Minute
	dataFaultAge    = 5 * time.Minute
	// maxFailedReads is how many places with a failed read a tracker remembers.
	maxFailedReads = 256
)

// Counters describe the requests of one kind, including retries.
type Counters struct{ Requests, Errors, Bytes uint64 }

type failure struct {
	err   error
	at    time.Time
	count int
}

// A place is where a read begins.
type place struct {
	key string
	off int64
}

// A tracker records the outcomes of one remote's requests. It keeps the kinds apart,
// because a server can fail reads while it answers listings.
type tracker struct {
	wake wait.Signal

	mu       sync.Mutex
	counters map[objstore.Op]Counters
	failures map[objstore.Op]failure
	reads    map[place]failure
	data     failure
}

func newTracker(wake wait.Signal) *tracker {
	return &tracker{wake: wake, counters: map[objstore.Op]Counters{}, failures: map[objstore.Op]failure{}, reads: map[place]failure{}}
}

func (t *tracker) observe(op objstore.Op, bytes int64, err error) {
	t.mu.Lock()
	defer t.mu.Unlock()
	c := t.counters[op]
	if c.Requests++; err == nil {
		c.Bytes += uint64(bytes)
	}
	if isRequestFault(err) {
		c.Errors++
		t.failures[op] = failure{err, time.Now(), t.failures[op].count + 1}
		t.wake.Notify()
	} else if op == objstore.OpList && t.failures[op].count > 0 {
		clear(t.failures) // the probe had failed too, so the whole server is back
		clear(t.reads)
	} else {
		delete(t.failures, op)
	}
	t.counters[op] = c
}

func isRequestFault(err error) bool {
	return errors.Is(err, objstore.ErrUnavailable) || errors.Is(err, objstore.ErrDenied)
}

// observeRead records the outcome of a read after all its attempts. A server can keep failing
// for a part of one object, and successful reads of others must not hide that.
func (t *tracker) observeRead(at place, err error) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if err == nil {
		delete(t.reads, at)
	} else if isRequestFault(err) {
		maps.DeleteFunc(t.reads, func(_ place, f failure) bool { return time.Since(f.at) >= requestFaultAge })
		if count := t.reads[at].count; count > 0 || len(t.reads) < maxFailedReads {
			t.reads[at] = failure{err, time.Now(), count + 1}
			t.wake.Notify()
		}
	}
}

func (t *tracker) reportData(err error) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.data = failure{err: err, at: time.Now()}
	t.wake.Notify()
}

func (t *tracker) reset() {
	t.mu.Lock()
	defer t.mu.Unlock()
	clear(t.failures)
	clear(t.reads)
	t.data = failure{}
}

// problem returns the current problem or "", and whether a probe could clear it.
func (t *tracker) problem() (text string, probe bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	for _, op := range slices.Sorted(maps.Keys(t.failures)) {
		if f := t.failures[op]; f.serious() {
			return fmt.Sprintf("%s requests fail: %v", op, f.err), true
		}
	}
	for _, f := range t.reads {
		if f.serious() {
			text = max(text, f.err.Error()) // the choice must not depend on the map's order
		}
	}
	if text != "" {
		return text, true
	}
	if t.data.err != nil && time.Since(t.data.at) < dataFaultAge {
		return t.data.err.Error(), false
	}
	return "", false
}

// serious reports whether a failure is recent, and more than a retry would hide.
func (f failure) serious() bool {
	var timeout interface{ Timeout() bool }
	return time.Since(f.at) < requestFaultAge && (f.count >= failureThreshold || errors.Is(f.err, objstore.ErrDenied) || errors.As(f.err, &timeout))
}

func (t *tracker) snapshot() map[objstore.Op]Counters {
	t.mu.Lock()
	defer t.mu.Unlock()
	return maps.Clone(t.counters)
}
