package segment

import (
	"errors"
	"runtime"
	"sync/atomic"

	"github.com/cockroachdb/pebble/v2"

	"github.com/hawserfs/hawser/cluster/background"
	"github.com/hawserfs/hawser/internal/descriptors"
)

// indexing is the state of the index's background work.
type indexing struct {
	*background.Watch
	open atomic.Bool // the index is open
	lost atomic.Bool // the index has failed and cannot be closed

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

// indexLost handles an error after which Pebble cannot continue without being reopened. It ends
// the calling goroutine, which releases its locks. That goroutine's work stays in progress
// forever, so the index is never written again and cannot be closed (see unload), but it can
// still be read. If the index is still being opened, indexLost returns, and the error surfaces
// there.
func (s *Store) indexLost(err error) {
	opened := s.indexing.open.Load()
	s.indexing.lost.Store(opened) // before fail, because whoever sees the failure may close the store
	_ = s.fail("writing the index", err)
	if !opened {
		return
	}
	s.indexing.Failed(err)
	runtime.Goexit()
}

// flushIndex makes the index durable. A failure loses nothing, because the log has all unflushed
// updates.
func (s *Store) flushIndex() error {
	// Pebble is already retrying; each further request would queue a memtable.
	if err := s.idx.flushError(); err != nil {
		return err
	}
	return s.indexing.Flush(s.idx.db)
}
