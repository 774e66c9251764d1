package vfs

import (
	"math"
	"sync"

	"github.com/hawserfs/hawser/internal/wait"
)

// A notifier passes a volume's events on to the watchers, outside the apply goroutine.
type notifier struct {
	*env
	opens    *openTable
	watchers *watchList

	woken   *fileSet // files whose locks or states were released
	changes *fileSet // open files that changed; bounded by the number of opens
	grants  *fileSet // open files that got a write delegation
	recalls *fileSet // open files whose write delegations must be recalled
}

func newNotifier(e *env, opens *openTable, watchers *watchList) *notifier {
	delegations := wait.NewSignal() // one goroutine sends both notifications
	return &notifier{
		env: e, opens: opens, watchers: watchers,
		woken:   newFileSet(maxWoken, wait.NewSignal()),
		changes: newFileSet(math.MaxInt, wait.NewSignal()),
		grants:  newFileSet(math.MaxInt, delegations),
		recalls: newFileSet(math.MaxInt, delegations),
	}
}

// delegation queues a delegation event if the file is open here. It runs in the apply goroutine.
func (n *notifier) delegation(set *fileSet, ino Ino) {
	if n.opens.has(ino) {
		set.add(ino)
	}
}

// changed queues a change event if the file is open here. It runs in the apply goroutine.
func (n *notifier) changed(ino Ino) {
	if n.watchers.changes.Load() == 0 || !n.opens.has(ino) {
		return
	}
	n.changes.add(ino)
}

// changedAll queues a change event for every open file, when it is unknown which ones changed.
func (n *notifier) changedAll() {
	if n.watchers.changes.Load() == 0 {
		return
	}
	for _, ino := range n.opens.all() {
		n.changes.add(ino)
	}
}

// notify empties a set, and calls fn for each of its files and each watcher.
func (n *notifier) notify(set *fileSet, fn func(w Watcher, f File)) {
	for ino := range set.take() {
		a, ok := n.View.Inode(ino)
		if !ok {
			continue
		}
		n.watchers.each(func(w Watcher) { fn(w, n.file(&a)) })
	}
}

// notifyUnlocked notifies the watchers of released locks and states.
func (n *notifier) notifyUnlocked() { n.notify(n.woken, Watcher.Unlocked) }

// notifyChanged notifies the watchers of changes.
func (n *notifier) notifyChanged() {
	n.notify(n.changes, func(w Watcher, f File) {
		if w, ok := w.(ChangeWatcher); ok {
			w.Changed(f)
		}
	})
}

// notifyDelegations notifies the watchers of granted and recalled delegations.
func (n *notifier) notifyDelegations() {
	n.notify(n.grants, func(w Watcher, f File) {
		if w, ok := w.(DelegationWatcher); ok {
			w.Delegated(f)
		}
	})
	n.notify(n.recalls, func(w Watcher, f File) {
		if w, ok := w.(DelegationWatcher); ok {
			w.Recalled(f)
		}
	})
}

// notifyUnmounted notifies the watchers that the volume is no longer served.
func (n *notifier) notifyUnmounted() {
	n.watchers.each(func(w Watcher) {
		if w, ok := w.(UnmountWatcher); ok {
			w.Unmounted(n.ID)
		}
	})
}

// maxWoken bounds the files with a pending Unlocked notification. Further ones are dropped,
// which is safe because lock waiters also poll.
const maxWoken = 65536

// A fileSet holds the files with a pending notification.
type fileSet struct {
	wake  wait.Signal
	limit int

	mu   sync.Mutex
	inos map[Ino]struct{}
}

// newFileSet returns a set of at most limit files.
func newFileSet(limit int, wake wait.Signal) *fileSet {
	return &fileSet{wake: wake, limit: limit, inos: map[Ino]struct{}{}}
}

// add queues a file. It runs in the apply goroutine and does not block.
func (s *fileSet) add(ino Ino) {
	s.mu.Lock()
	if len(s.inos) < s.limit {
		s.inos[ino] = struct{}{}
	}
	s.mu.Unlock()
	s.wake.Notify()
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
