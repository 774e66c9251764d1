package vfs

import (
	"slices"
	"sync"
	"sync/atomic"
	"time"
)

// A watchList holds the watchers of a System.
type watchList struct {
	changes atomic.Int32 // number of ChangeWatchers

	mu   sync.RWMutex // held for reading while watchers are called
	list []*Watcher

	sealWatcherLeft time.Time // when a SealWatcher was last cancelled
}

// Watch implements FS.
func (s *System) Watch(w Watcher) (cancel func()) {
	p := &w
	s.watchers.mu.Lock()
	s.watchers.list = append(s.watchers.list, p)
	s.watchers.mu.Unlock()
	_, changes := w.(ChangeWatcher)
	if changes {
		s.watchers.changes.Add(1)
	}
	return func() {
		s.watchers.mu.Lock()
		defer s.watchers.mu.Unlock()
		s.watchers.list = slices.DeleteFunc(s.watchers.list, func(o *Watcher) bool { return o == p })
		if _, ok := w.(SealWatcher); ok {
			s.watchers.sealWatcherLeft = time.Now()
		}
		if changes {
			s.watchers.changes.Add(-1)
		}
	}
}

// openStates asks the watchers for their opens of an unlinked file, unless one of them is
// handing the file off.
func (l *watchList) openStates(f File) (states []State, leaving bool) {
	l.mu.RLock()
	defer l.mu.RUnlock()
	for _, w := range l.list {
		if w, ok := (*w).(LeavingWatcher); ok && w.Leaving(f) {
			return nil, true
		}
	}
	for _, w := range l.list {
		states = append(states, (*w).Unlinked(f)...)
	}
	return states, false
}

// each calls fn for every watcher.
func (l *watchList) each(fn func(Watcher)) {
	l.mu.RLock()
	defer l.mu.RUnlock()
	for _, w := range l.list {
		fn(*w)
	}
}

// recalled recalls the delegations granted under id and reports whether all are gone.
// Those of a watcher that has left last for a client lease.
func (l *watchList) recalled(id SealID, clientLease time.Duration) bool {
	l.mu.RLock()
	defer l.mu.RUnlock()
	outstanding := 0
	for _, w := range l.list {
		if w, ok := (*w).(SealWatcher); ok {
			outstanding += w.Unsealing(id)
		}
	}
	return outstanding == 0 && time.Since(l.sealWatcherLeft) >= clientLease
}
