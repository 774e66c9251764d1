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

// maxWoken bounds the files with a pending Unlocked notification. Further ones are dropped,
// which is safe because lock waiters also poll.
const maxWoken = 65536

// A fileSet holds the files with a pending notification.
type fileSet struct {
	wake  chan struct{}
	limit int

	mu   sync.Mutex
	inos map[Ino]struct{}
}

// init prepares a set of at most limit files.
func (s *fileSet) init(limit int) {
	s.limit = limit
	s.wake = make(chan struct{}, 1)
	s.inos = make(map[Ino]struct{})
}

// add queues a file. It runs in the apply goroutine and does not block.
func (s *fileSet) add(ino Ino) {
	s.mu.Lock()
	if len(s.inos) < s.limit {
		s.inos[ino] = struct{}{}
	}
	s.mu.Unlock()
	select {
	case s.wake <- struct{}{}:
	default:
	}
}

func (s *fileSet) take() map[Ino]struct{} {
	s.mu.Lock()
	defer s.mu.Unlock()
	if len(s.inos) == 0 {
		return nil // do not return the map that add still writes to
	}
	inos := s.inos
	s.inos = make(map[Ino]struct{})
	return inos
}

// notify empties a set, and calls fn for each of its files and each watcher.
func (m *mount) notify(set *fileSet, fn func(w Watcher, f File)) {
	for ino := range set.take() {
		a, ok := m.View.Inode(ino)
		if !ok {
			continue
		}
		s := &m.sys.watchers
		s.mu.RLock()
		for _, w := range s.list {
			fn(*w, m.file(&a))
		}
		s.mu.RUnlock()
	}
}

// notifyUnlocked notifies the watchers of released locks and states.
func (m *mount) notifyUnlocked() { m.notify(&m.woken, Watcher.Unlocked) }

// notifyChanged notifies the watchers of changes.
func (m *mount) notifyChanged() {
	m.notify(&m.changes, func(w Watcher, f File) {
		if w, ok := w.(ChangeWatcher); ok {
			w.Changed(f)
		}
	})
}

// notifyDelegations notifies the watchers of granted and recalled delegations.
func (m *mount) notifyDelegations() {
	m.notify(&m.grants, func(w Watcher, f File) {
		if w, ok := w.(DelegationWatcher); ok {
			w.Delegated(f)
		}
	})
	m.notify(&m.recalls, func(w Watcher, f File) {
		if w, ok := w.(DelegationWatcher); ok {
			w.Recalled(f)
		}
	})
}

// delegation queues a delegation event if the file is open here. It runs in the apply goroutine.
func (m *mount) delegation(set *fileSet, ino Ino) {
	if m.opens.has(ino) {
		set.add(ino)
	}
}

// changed queues a change event if the file is open here. It runs in the apply goroutine.
func (m *mount) changed(ino Ino) {
	if m.sys.watchers.changes.Load() == 0 || !m.opens.has(ino) {
		return
	}
	m.changes.add(ino)
}

// changedAll queues a change event for every open file, when it is unknown which ones changed.
func (m *mount) changedAll() {
	if m.sys.watchers.changes.Load() == 0 {
		return
	}
	for _, ino := range m.opens.all() {
		m.changes.add(ino)
	}
}

// openStates asks the watchers for their opens of an unlinked file, unless one of them is
// handing the file off.
func (m *mount) openStates(f File) (states []State, leaving bool) {
	s := &m.sys.watchers
	s.mu.RLock()
	defer s.mu.RUnlock()
	for _, w := range s.list {
		if w, ok := (*w).(LeavingWatcher); ok && w.Leaving(f) {
			return nil, true
		}
	}
	for _, w := range s.list {
		states = append(states, (*w).Unlinked(f)...)
	}
	return states, false
}
