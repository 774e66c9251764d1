package segment

import (
	"cmp"
	"errors"
	"fmt"
	"time"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/internal/descriptors"
	"github.com/hawserfs/hawser/internal/fsync"
)

// maxRebuilds is how often an open store rebuilds its index. A disk that
// corrupts the index more often is retired.
const maxRebuilds = 3

var errRebuilding = fmt.Errorf("segment: disk is unavailable until its corrupt index is rebuilt: %w", cluster.EDISK)

// Rebuilding reports whether the store found its index corrupt and is rebuilding
// it from the segments. Operations fail with EDISK until that is complete. With
// Options.Manual the index is rebuilt by the next Open instead.
func (s *Store) Rebuilding() bool { return s.state() == stateRebuilding }

// indexCorrupt schedules a rebuild. It does not block.
func (s *Store) indexCorrupt(err error) {
	if s.indexing.corrupt.CompareAndSwap(false, true) {
		s.log.Error("index is corrupt and will be rebuilt from the segments", "err", err)
		s.wakeUp()
	}
}

// A loadMode says whether loading a store may write to its disk.
type loadMode uint8

const (
	readWrite loadMode = iota
	readOnly           // for a store that is out of service
)

// load opens the index and the segments and replays the log. If it may write, it replaces an
// index that is known or found to be corrupt.
func (s *Store) load(mode loadMode) (err error) {
	for range 2 {
		s.reportStep("opening the index", 0, 0)
		if err := s.unload(); err != nil {
			s.log.Warn("failed to close the index", "err", err)
		}
		s.mode = mode
		if mode == readWrite && s.indexing.corrupt.Load() {
			if err := s.removeIndex(); err != nil {
				return err
			}
		}
		if s.idx, err = s.openIndex(); err != nil {
			return err
		}
		if err = s.recover(); !s.indexing.corrupt.Load() || s.loadFailure() != nil {
			break
		}
	}
	if err != nil {
		return err
	}
	s.mu.Lock()
	s.disk() // without a size, the store stays out of service
	s.mu.Unlock()
	s.indexing.inUse.Store(true) // first, so that no error falls between the two
	return s.indexWriteError()
}

// indexWriteError returns the error that has detached an index which was meant to be written, or nil.
func (s *Store) indexWriteError() error {
	if s.mode == readOnly {
		return nil
	}
	return s.indexing.detachedBy()
}

// unload undoes load. No operation may be in flight.
func (s *Store) unload() error {
	for _, g := range s.segs {
		g.closeFile()
	}
	s.files.clear()
	clear(s.segs)
	s.active, s.next, s.free = nil, nil, nil
	s.blobs.Store(0)
	s.keySums.reset(nil)
	s.used.Store(0)
	s.dead.Store(0)
	if s.idx == nil {
		return nil
	}
	s.indexing.inUse.Store(false)
	attached := s.indexing.detachedBy() == nil
	err := s.idx.close()
	s.idx = nil
	if attached {
		return cmp.Or(err, s.indexing.detachedBy())
	}
	return err
}

// suspend refuses further operations, and waits for those in flight. It does not queue for the lock,
// because new operations would then wait behind a slow one instead of failing.
func (s *Store) suspend() {
	s.reportStep("closing the index", 0, 0)
	s.transition(onSuspend, nil)
	for !s.ops.TryLock() {
		time.Sleep(10 * time.Millisecond)
	}
	s.ops.Unlock()
	s.detached.Wait()
}

// removeIndex durably deletes the closed index.
func (s *Store) removeIndex() error {
	if err := s.fs.RemoveAll(s.indexDir()); err != nil {
		return err
	}
	if err := fsync.DirOn(s.fs, s.dir); err != nil {
		return err
	}
	s.indexing.corrupt.Store(false)
	return nil
}

// rebuild replaces the corrupt index of an open store. It runs on the store's
// goroutine, which retries it while the disk is full. If Close interrupts it,
// the next Open resumes from the new index's position.
func (s *Store) rebuild() {
	if s.rebuilds == maxRebuilds {
		s.Retire(fmt.Sprintf("its index is corrupt again after %d rebuilds", maxRebuilds))
		return
	}
	s.suspend()
	switch err := s.load(readWrite); {
	case err == nil:
		s.rebuilds++
		s.transition(onLoaded, nil)
		s.log.Info("rebuilt the index", "blobs", s.blobs.Load())
	case errors.Is(err, errClosed):
	case outOfSpace(err) || descriptors.Exhausted(err):
		s.log.Error("failed to rebuild the index; will retry", "err", err)
	default:
		_ = s.fail("rebuilding the index", err)
	}
}
