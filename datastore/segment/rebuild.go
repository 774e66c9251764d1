package segment

import (
	"errors"
	"fmt"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/internal/descriptors"
	"github.com/hawserfs/hawser/internal/fsync"
)

// maxRebuilds is how often an open store rebuilds its index. A disk that
// corrupts the index more often has failed.
const maxRebuilds = 3

var errRebuilding = fmt.Errorf("segment: store is unavailable until its corrupt index is rebuilt: %w", cluster.EDISK)

// Rebuilding reports whether the store found its index corrupt and is rebuilding
// it from the segments. Operations fail with EDISK until that is complete. With
// Options.Manual the index is rebuilt by the next Open instead.
func (s *Store) Rebuilding() bool { return s.rebuilding.Load() && s.Failed() == nil }

// indexCorrupt schedules a rebuild. It does not block.
func (s *Store) indexCorrupt(err error) {
	if s.indexing.corrupt.CompareAndSwap(false, true) {
		s.log.Error("index is corrupt and will be rebuilt from the segments", "err", err)
		s.wakeUp()
	}
}

// load opens the index and the segments and replays the log. It replaces an
// index that is known or found to be corrupt.
func (s *Store) load() (err error) {
	for range 2 {
		if err = s.unload(); err != nil {
			return err
		}
		if s.idx, err = s.openIndex(); err != nil {
			return err
		}
		s.indexing.open.Store(true)
		if err = s.recover(); !s.indexing.corrupt.Load() || s.Failed() != nil {
			break
		}
	}
	return err
}

// unload undoes load, and deletes the index if it is corrupt. No operation may
// be in flight.
func (s *Store) unload() (err error) {
	for _, g := range s.segs {
		g.closeFile()
	}
	s.files.clear()
	clear(s.segs)
	s.active, s.next, s.free = nil, nil, nil
	s.blobs.Store(0)
	s.used.Store(0)
	s.dead.Store(0)
	if s.indexing.lost.Load() {
		return nil
	}
	if s.idx != nil {
		err = s.idx.close()
		s.idx = nil
		s.indexing.open.Store(false)
	}
	// A failed disk may not be able to write a new index: keep what is readable.
	if s.indexing.corrupt.Load() && s.Failed() == nil {
		return s.removeIndex()
	}
	return err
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
		_ = s.fail("reading the index", fmt.Errorf("corrupt again after %d rebuilds", maxRebuilds))
		return
	}
	s.ops.Lock() // waits for the operations in flight
	s.rebuilding.Store(true)
	s.ops.Unlock()
	s.detached.Wait()
	switch err := s.load(); {
	case err == nil:
		s.rebuilds++
		s.rebuilding.Store(false)
		s.log.Info("rebuilt the index", "blobs", s.blobs.Load())
	case errors.Is(err, errClosed):
	case outOfSpace(err) || descriptors.Exhausted(err):
		s.log.Error("failed to rebuild the index; will retry", "err", err)
	default:
		_ = s.fail("rebuilding the index", err)
	}
}
