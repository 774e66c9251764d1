package vfs

import (
	"context"
	"slices"
	"sync"
	"sync/atomic"
)

// A dirtySpace bounds the bytes of dirty data in all volumes. It is a semaphore whose size can
// change. Writes wait in the order of their arrival, so that small ones cannot starve a large one.
type dirtySpace struct {
	limit atomic.Int64 // changed with mu held

	mu      sync.Mutex
	used    int64 // above limit for a while after that was lowered
	waiting []*spaceWaiter
}

type spaceWaiter struct {
	bytes    int64
	admitted chan struct{}
}

// resize changes the limit. It takes nothing away from the data that has been admitted.
func (s *dirtySpace) resize(limit int64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.limit.Store(limit)
	s.admitWaiting()
}

// fits reports whether there is space for n more bytes. An empty buffer takes any write, because the
// limit may have dropped below the size of one that waits. The caller holds s.mu.
func (s *dirtySpace) fits(n int64) bool { return s.used == 0 || s.used+n <= s.limit.Load() }

// nearlyFull reports whether a write waits, or less than a quarter of the space is free.
func (s *dirtySpace) nearlyFull() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return len(s.waiting) > 0 || !s.fits(s.limit.Load()/4)
}

// tryAcquire takes n bytes if that needs no wait.
func (s *dirtySpace) tryAcquire(n int64) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	if len(s.waiting) > 0 || !s.fits(n) {
		return false
	}
	s.used += n
	return true
}

// acquire waits for n bytes. It calls flush once it is in the queue, when nearlyFull reports it.
func (s *dirtySpace) acquire(ctx context.Context, n int64, flush func()) error {
	w := &spaceWaiter{n, make(chan struct{})}
	s.mu.Lock()
	s.waiting = append(s.waiting, w)
	s.admitWaiting()
	s.mu.Unlock()

	flush()
	select {
	case <-w.admitted:
		return nil
	case <-ctx.Done():
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if i := slices.Index(s.waiting, w); i >= 0 {
		s.waiting = slices.Delete(s.waiting, i, i+1)
	} else {
		s.used -= n // it was admitted meanwhile
	}
	s.admitWaiting()
	return ctx.Err()
}

func (s *dirtySpace) release(n int64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.used -= n
	s.admitWaiting()
}

// admitWaiting admits the first writes that fit. The caller holds s.mu.
func (s *dirtySpace) admitWaiting() {
	for len(s.waiting) > 0 && s.fits(s.waiting[0].bytes) {
		s.used += s.waiting[0].bytes
		close(s.waiting[0].admitted)
		s.waiting = s.waiting[1:]
	}
}

// DirtyLimit returns the limit on the dirty bytes of all files.
func (s *System) DirtyLimit() int64 { return s.dirtyBytes.limit.Load() }

// SetDirtyLimit replaces Config.HeldTotal. Dirty data above a lower limit is committed, and new
// writes wait for that.
func (s *System) SetDirtyLimit(bytes int64) {
	s.dirtyBytes.resize(bytes)
	s.flushSoon()
}
