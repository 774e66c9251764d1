package segment

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	"golang.org/x/sys/unix"

	"github.com/hawserfs/hawser/internal/event"
	"github.com/hawserfs/hawser/internal/wait"
)

// A store that has failed is reopened once its disk has passed the probes for Options.HoldDown. It
// keeps nothing from before: it closes its files, and replays the log as after a crash. That finds
// every acknowledged record, because each was synced before the first error. A record that was
// not acknowledged is found only if it is really on the disk (Store.syncSegment).
//
// If the disk refuses a write meanwhile, the store is loaded for reading only, and stays out of service.

const (
	// maxHoldDown bounds the hold-down, which doubles with each attempt.
	maxHoldDown = time.Hour
	// forgetAttempts is how long a store must be in service until its hold-down is the shortest again.
	forgetAttempts = time.Hour
)

// A holdDown delays the return of a failed store. Only the maintenance goroutine uses it.
type holdDown struct {
	attempts int
	passing  time.Time // since when the probes have passed; zero if the last one has not
	returned time.Time // zero if the store has failed since
}

// recovers reports whether a failure can end while the store is open.
func (s *Store) recovers() bool { return s.opts.HoldDown > 0 }

// mayReturn reports whether the store has failed, and waits for its disk to work again.
func (s *Store) mayReturn() bool { return s.recovers() && s.Failed() != nil && !s.Retired() }

// refusesWrites reports whether an error may mean that a disk can be read but not written.
func refusesWrites(err error) bool { return isDiskError(err) || outOfSpace(err) }

// isDiskError reports whether an error comes from a disk, or from a file system that has stopped writing.
func isDiskError(err error) bool { return errors.Is(err, unix.EIO) || errors.Is(err, unix.EROFS) }

// reviewFailure probes the disk of a failed store, and reopens the store when that is due.
func (s *Store) reviewFailure() {
	h, now := &s.holdDown, time.Now()
	if !h.returned.IsZero() && now.Sub(h.returned) >= forgetAttempts {
		h.attempts = 0
	}
	h.returned = time.Time{}
	if s.probeToReopen() != nil {
		h.passing = time.Time{}
		return
	}
	if h.passing.IsZero() {
		h.passing = now
	}
	hold := wait.Backoff{First: s.opts.HoldDown, Max: maxHoldDown}.Delay(h.attempts)
	if now.Sub(h.passing) >= hold {
		s.reopen()
	}
}

// Reopen tries to return a failed store to service now, whatever its hold-down. It returns why the
// store is still out of service, or nil. It needs Options.HoldDown, and leaves a retired store alone.
func (s *Store) Reopen(ctx context.Context) error {
	if !s.mayReturn() || s.opts.Manual {
		return s.Failed()
	}
	result := make(chan error, 1)
	select {
	case s.reopenRequests <- result:
	case <-s.stop:
		return errClosed
	case <-ctx.Done():
		return s.Failed()
	}
	select {
	case err := <-result:
		return err
	case <-ctx.Done():
		return s.Failed()
	}
}

// reopenOnRequest does the work of Reopen on the maintenance goroutine.
func (s *Store) reopenOnRequest() error {
	if !s.mayReturn() {
		return s.Failed()
	}
	if err := s.probeToReopen(); err != nil {
		return fmt.Errorf("%w; a test of the disk still fails: %v", s.Failed(), err)
	}
	s.reopen()
	return s.Failed()
}

// probeToReopen returns why reopening the store is of no use now, or nil.
func (s *Store) probeToReopen() error {
	if err := s.reads.run(operation{cached: true, do: s.checkPath}); err != nil {
		return err
	}
	// The disk may have been mounted again. As a write, the call ends before the next one and before Close.
	if err := s.writes.run(operation{cached: true, do: s.fs.pinDir}); err != nil {
		return err
	}
	if err := s.readsFail(); err != nil {
		return err
	}
	err := s.writes.run(operation{do: func() error { return cmp.Or(s.writeProbeFile(), s.probeCreate()) }})
	if s.state() == stateOffline && refusesWrites(err) {
		return nil // the last load has failed, and reads need another
	}
	return err
}

// checkPath returns an error unless the store's directory still holds this store.
func (s *Store) checkPath() error {
	found, ok, err := readSuper(s.opts.FS, s.dir)
	if err == nil && (!ok || found.uuid != s.super.uuid) {
		return fmt.Errorf("%s no longer holds this disk", s.dir)
	}
	return err
}

// reopen loads a failed store again. Failed reports an error until that has succeeded.
func (s *Store) reopen() {
	s.holdDown.attempts++
	s.holdDown.passing = time.Time{}
	if s.transition(onFlush, nil) {
		_ = s.flushIndex() // it only shortens the replay
	}
	s.suspend()
	_ = s.unload() // an error of the old index must not count against the new one
	s.transition(onRetry, nil)

	err := s.takeLock() // the file system may have been mounted again
	if err == nil {
		err = s.load(readWrite)
	}
	if err != nil && !errors.Is(err, errClosed) {
		err = s.loadToRead(err)
	}
	if err != nil {
		s.log.Warn("failed to reopen an out-of-service disk", "err", err)
		return
	}
	s.transition(onLoaded, nil)
	if s.state() != stateReturning {
		return
	}
	if s.opts.Reopened != nil {
		s.opts.Reopened()
	}
	if !s.transition(onReturn, nil) {
		return
	}
	s.holdDown.returned = time.Now()
	s.log.Info("disk works again and is reopened", event.Disk.Attr(), "blobs", s.blobs.Load())
}

// loadToRead takes the store out of service because it could not be loaded for writing, and loads it for reading.
func (s *Store) loadToRead(cause error) error {
	_ = s.fail("opening it for writing", errors.New(cause.Error())) // its Errno must not reach the store's callers
	if err := s.load(readOnly); err != nil {
		return fmt.Errorf("%w; opening it for reading: %w", cause, err)
	}
	return nil
}
