package vfs

import (
	"sync/atomic"

	"github.com/hawserfs/hawser/internal/ioqueue"
)

// Preloader is the part of FS that starts loading a file when a client opens it.
type Preloader interface {
	// Preload reports that f, whose attributes are a, is being opened for reading.
	// It does not wait for data, and may update the access time.
	Preload(f File, a Attr)
}

// Preload implements Preloader. It loads small files only. It also counts as a use of the file,
// because NFSv3 has no OPEN, and its client may read everything from its own cache.
func (s *System) Preload(f File, a Attr) {
	m, err := s.mount(f)
	if err != nil {
		return
	}
	if f.Live() {
		m.touches.opening(&a)
	}
	w := s.cfg.window(a.Class.ReadAhead, s.cache.Limit())
	if a.Size > 0 && w.small(a.Size) && s.cache.CanGuess(uint64(f.Ino)) && (w.fixed || m.prefetcher.preloads.spend()) {
		m.prefetcher.readAhead(ioqueue.Client(a.UID), f, 0, a.Size, packed) // the reader is unknown, so the owner pays
	}
}

// maxUnreadOpens is how many files in a row are preloaded without any being read.
const maxUnreadOpens = 64

// A preloadBudget pauses preloading while clients open files without reading them, as
// they do when their own cache has the data. Concurrent calls may overshoot its bounds
// slightly.
type preloadBudget struct{ spent atomic.Int32 }

// spend reports whether another file may be preloaded.
func (b *preloadBudget) spend() bool {
	if b.spent.Load() >= maxUnreadOpens {
		return false
	}
	b.spent.Add(1)
	return true
}

// earn records that a small file was read, which pays for two preloads.
func (b *preloadBudget) earn() {
	if b.spent.Load() > 0 {
		b.spent.Add(-2)
	}
}
