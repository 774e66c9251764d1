package segment

import (
	"cmp"
	"errors"
	"sync/atomic"

	"github.com/cockroachdb/pebble/v2"

	"github.com/hawserfs/hawser/internal/descriptors"
)

// indexing is the state of the index's background work.
type indexing struct {
	flushWatch
	inUse    atomic.Bool           // the index is loaded
	detached atomic.Pointer[error] // see detach.go

	corrupt atomic.Bool // the index must be rebuilt
}

// indexFailed handles a background error from Pebble.
func (s *Store) indexFailed(err error) {
	s.indexing.Failed(err)
	if pebble.IsCorruptionError(err) {
		s.indexCorrupt(err)
	} else if !outOfSpace(err) && !descriptors.Exhausted(err) && !errors.Is(err, errUnresponsive) {
		_ = s.fail("writing the index", err)
	} else if s.indexing.Tell() {
		s.log.Error("index", "err", err)
	}
}

// indexUnreadable handles a failed read of the index, and reports whether it has taken the store out of
// service. Reopening the store then finds out whether the index must be rebuilt.
func (s *Store) indexUnreadable(err error) bool {
	if !s.recovers() || !s.indexing.inUse.Load() {
		return false
	}
	_ = s.fail("reading the index", err)
	return true
}

// indexIsToBlame reports whether an error in loading the index calls for a new one. That can take hours,
// and does not help if the whole disk fails.
func (s *Store) indexIsToBlame(err error) bool {
	if descriptors.Exhausted(err) || s.indexing.detachedBy() != nil {
		return false
	}
	return !isDiskError(err) || s.readsFail() == nil
}

// flushIndex makes the index durable. A failure loses nothing, because the log has all unflushed
// updates.
func (s *Store) flushIndex() error {
	// Pebble is already retrying; each further request would queue a memtable.
	if err := cmp.Or(s.indexing.detachedBy(), s.idx.flushError()); err != nil {
		return err
	}
	err := s.indexing.FlushWith(s.idx.db.AsyncFlush)
	return cmp.Or(s.indexing.detachedBy(), err) // Pebble takes the flush that detaches the index for a success
}
