// Package background keeps watch over what Pebble does in the background of a
// store. Pebble tries again at once, and for ever, what failed there, and who
// waits for a flush waits as long. Here it pauses before it tries again, and who
// waits is told.
package background

import (
	"errors"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/vfs"
)

const (
	// Pause is how long Pebble waits before it tries again what failed.
	Pause = 200 * time.Millisecond
	// tellEvery is how often an error is worth a line in the log.
	tellEvery = time.Minute
	// errorLifetime is how long an error counts as current without a repetition.
	errorLifetime = 5 * Pause
)

// A Watch is the file system of one Pebble store. Files are made in it some time
// after an error only.
type Watch struct {
	vfs.FS
	failed chan error // the last error, for who waits for a flush
	again  atomic.Bool
	told   atomic.Int64 // when, in ns since 1970
	last   atomic.Pointer[failure]
}

type failure struct {
	err error
	at  time.Time
}

// New returns a Watch over a store in fs. The store's BackgroundError has to
// call Failed.
func New(fs vfs.FS) *Watch { return &Watch{FS: fs, failed: make(chan error, 1)} }

// Create implements vfs.FS.
func (w *Watch) Create(name string, category vfs.DiskWriteCategory) (vfs.File, error) {
	if w.again.CompareAndSwap(true, false) {
		time.Sleep(Pause)
	}
	return w.FS.Create(name, category)
}

// Unwrap implements vfs.FS.
func (w *Watch) Unwrap() vfs.FS { return w.FS }

// Failed takes an error of the background. It does not block.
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

// Tell reports whether an error is to be logged: the first one, and one a minute
// after that.
func (w *Watch) Tell() bool {
	now, told := time.Now().UnixNano(), w.told.Load()
	return now-told >= int64(tellEvery) && w.told.CompareAndSwap(told, now)
}

// Flush makes durable what db, the store in w, holds in memory. If that fails, it
// returns the error, and Pebble goes on trying.
func (w *Watch) Flush(db *pebble.DB) error {
	select {
	case <-w.failed: // some time ago
	default:
	}
	done, err := db.AsyncFlush()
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

// Passes reports whether a store can go on after an error of the background: a
// disk that is full may get room again, and of a store that is damaged most can
// be read. After any other the disk has failed.
func Passes(err error) bool {
	return errors.Is(err, syscall.ENOSPC) || errors.Is(err, syscall.EDQUOT) || pebble.IsCorruptionError(err)
}
