// Package background handles the errors of a Pebble store's flushes and compactions. By itself,
// Pebble retries a failure immediately and indefinitely, and a caller that waits for a flush
// blocks as long. A Watch adds a pause before each retry, and returns the error to such a
// caller.
package background

import (
	"errors"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/hawserfs/hawser/internal/descriptors"
)

const (
	// Pause is the delay before Pebble retries after an error.
	Pause = 200 * time.Millisecond
	// logEvery is the minimum interval between logged errors.
	logEvery = time.Minute
	// errorLifetime is how long an error counts as current without a repetition.
	errorLifetime = 5 * Pause
)

// A Watch wraps the file system of one Pebble store. After an error, it delays the creation of
// the next file.
type Watch struct {
	vfs.FS
	failed chan error // passes an error to Flush
	again  atomic.Bool
	logged atomic.Int64 // when an error was last logged, in Unix nanoseconds
	last   atomic.Pointer[failure]
}

type failure struct {
	err error
	at  time.Time
}

// New returns a Watch for a store in fs. The store's BackgroundError callback must call Failed.
func New(fs vfs.FS) *Watch { return &Watch{FS: fs, failed: make(chan error, 1)} }

// Create creates a file. After an error, it first sleeps for Pause.
func (w *Watch) Create(name string, category vfs.DiskWriteCategory) (vfs.File, error) {
	w.DelayRetry()
	return descriptors.Await(func() (vfs.File, error) { return w.FS.Create(name, category) })
}

// DelayRetry sleeps for Pause if it is the first call since an error. A file system whose reads can
// fail at once must call it then, because a compaction that cannot read its input creates no file.
func (w *Watch) DelayRetry() {
	if w.again.CompareAndSwap(true, false) {
		time.Sleep(Pause)
	}
}

// Unwrap implements vfs.FS.
func (w *Watch) Unwrap() vfs.FS { return w.FS }

// Failed records a background error. It does not block.
func (w *Watch) Failed(err error) {
	w.again.Store(true)
	w.last.Store(&failure{err, time.Now()})
	select {
	case w.failed <- err:
	default:
	}
}

// Err returns the error with which background work keeps failing, or nil.
func (w *Watch) Err() error {
	if f := w.last.Load(); f != nil && time.Since(f.at) < errorLifetime {
		return f.err
	}
	return nil
}

// Tell reports whether to log an error. It returns true at most once a minute.
func (w *Watch) Tell() bool {
	now, logged := time.Now().UnixNano(), w.logged.Load()
	return now-logged >= int64(logEvery) && w.logged.CompareAndSwap(logged, now)
}

// FlushWith makes the memtables of the store that uses w durable, with that store's method AsyncFlush.
// If that fails, it returns the error while Pebble keeps retrying.
func (w *Watch) FlushWith(asyncFlush func() (<-chan struct{}, error)) error {
	select {
	case <-w.failed: // discard an earlier error
	default:
	}
	done, err := asyncFlush()
	if err != nil {
		return err
	}
	select {
	case <-done:
		return nil
	case err := <-w.failed:
		return err
	}
}

// Passes reports whether a store can continue after a background error. Space and file
// descriptors may become free again, and most of a corrupt store is still readable. Any other
// error means that the disk has failed.
func Passes(err error) bool {
	return errors.Is(err, syscall.ENOSPC) || errors.Is(err, syscall.EDQUOT) || descriptors.Exhausted(err) || pebble.IsCorruptionError(err)
}
