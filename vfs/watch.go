package vfs

import (
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hawserfs/hawser/cluster"
)

// A watchList holds the watchers of a System.
type watchList struct {
	changes atomic.Int32 // number of ChangeWatchers

	mu   sync.RWMutex // held for reading while watchers are called
	list []*Watcher

	departures map[cluster.IdentityID]departure
}

// A departure describes the cancelled SealWatchers of an identity, whose delegations this node can no longer recall.
type departure struct {
	at        time.Time // when the last one was cancelled
	epoch     uint32    // the highest of their epochs
	successor uint32    // the highest epoch that was passed to Succeeded
}

// changeDeparture updates the departure of an identity. l.mu is held.
func (l *watchList) changeDeparture(id cluster.IdentityID, change func(*departure)) {
	if l.departures == nil {
		l.departures = map[cluster.IdentityID]departure{}
	}
	d := l.departures[id]
	change(&d)
	l.departures[id] = d
}

// Succeeded reports that the front-end of an identity in an epoch can recall all delegations that its clients
// still use. An unseal then no longer waits for those that were granted here in earlier epochs to expire.
func (s *System) Succeeded(id cluster.IdentityID, epoch uint32) {
	s.watchers.mu.Lock()
	defer s.watchers.mu.Unlock()
	s.watchers.changeDeparture(id, func(d *departure) { d.successor = max(d.successor, epoch) })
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
		if granter, ok := w.(SealWatcher); ok {
			id, epoch := granter.Serves()
			s.watchers.changeDeparture(id, func(d *departure) { d.at, d.epoch = time.Now(), max(d.epoch, epoch) })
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
// Those of a watcher that has left last for a client lease, or until it has a successor.
func (l *watchList) recalled(id SealID, clientLease time.Duration) bool {
	l.mu.RLock()
	defer l.mu.RUnlock()
	outstanding := 0
	for _, w := range l.list {
		if w, ok := (*w).(SealWatcher); ok {
			outstanding += w.Unsealing(id)
		}
	}
	for _, d := range l.departures {
		if d.successor <= d.epoch && time.Since(d.at) < clientLease {
			return false
		}
	}
	return outstanding == 0
}
