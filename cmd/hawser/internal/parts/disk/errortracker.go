package disk

import (
	"fmt"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/conf"
	"github.com/hawserfs/hawser/datastore/scrub"
	"github.com/hawserfs/hawser/datastore/segment"
	"github.com/hawserfs/hawser/internal/event"
)

// An errorTracker counts the corrupt copies on a disk. It passes each one to the scrubber, and
// takes the disk out of service if there are too many.
type errorTracker struct {
	log      *slog.Logger
	settings func() *conf.Config
	store    atomic.Pointer[segment.Store]
	scrub    atomic.Pointer[scrub.Runner]

	mu    sync.Mutex
	tally scrub.Tally[cluster.BlobKey]
}

// damaged implements segment.Options.Damaged.
func (w *errorTracker) damaged(key cluster.BlobKey, _ error) {
	if r := w.scrub.Load(); r != nil {
		r.Doubt(key)
	}
	limits := w.settings().Scrub
	n, window := limits.MaxErrors, limits.ErrorWindow
	w.mu.Lock()
	w.tally.Max, w.tally.Window = n, window
	tooMany := w.tally.Note(key, time.Now())
	w.mu.Unlock()
	if s := w.store.Load(); tooMany && s != nil && !s.Retired() {
		w.log.Error("disk taken out of service after too many corrupt copies; it remains readable", event.Disk.Attr(), "disk", s.Dir(), "copies", n, "within", window)
		s.Retire(fmt.Sprintf("%d damaged copies were found on it within %v", n, window))
	}
}
