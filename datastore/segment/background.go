package segment

import (
	"runtime"
	"sync/atomic"

	"github.com/cockroachdb/pebble/v2"

	"github.com/hawserfs/hawser/cluster/background"
)

// An indexing is what goes on in the background of the index.
type indexing struct {
	*background.Watch
	open atomic.Bool // the index is
	lost atomic.Bool // it can't be closed

	corrupt atomic.Bool // it must be rebuilt
}

// indexFailed hears of an error in the background of the index.
func (s *Store) indexFailed(err error) {
	s.indexing.Failed(err)
	if pebble.IsCorruptionError(err) {
		s.indexCorrupt(err)
	} else if !outOfSpace(err) && !outOfDescriptors(err) {
		_ = s.fail("writing the index", err)
	} else if s.indexing.Tell() {
		s.log.Error("index", "err", err)
	}
}

// indexLost hears of an error after which Pebble can't go on with the index, whatever the disk
// does then: it would have to be opened anew. The goroutine that met it ends, and gives back the
// locks that it holds; what it was about to do counts as under way for ever, so that the
// index is never written again, and is not closed (see unload). It can be read. While the index
// is opened, the error is returned from there.
func (s *Store) indexLost(err error) {
	opened := s.indexing.open.Load()
	s.indexing.lost.Store(opened) // first: who finds the store failed may close it
	_ = s.fail("writing the index", err)
	if !opened {
		return
	}
	s.indexing.Failed(err)
	runtime.Goexit()
}

// flushIndex makes the index durable, unless that fails. Nothing is lost then: what it
// lacks is in the log.
func (s *Store) flushIndex() error {
	// Pebble is already retrying; each further request would queue a memtable.
	if err := s.idx.flushError(); err != nil {
		return err
	}
	return s.indexing.Flush(s.idx.db)
}
