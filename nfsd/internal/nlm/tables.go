package nlm

import (
	"sync"

	"github.com/hawserfs/hawser/vfs"
)

// An ownerMutex serializes the requests and grants of one owner on one file. It is not
// striped, because a grant holds it while it waits for the client.
type ownerMutex struct {
	held sync.Map // ownerKey to a channel that is closed on release
}

type ownerKey struct {
	file  vfs.File
	owner vfs.LockOwner
}

func (m *ownerMutex) lock(f vfs.File, owner vfs.LockOwner) (unlock func()) {
	key, released := ownerKey{f, owner}, make(chan struct{})
	for {
		other, busy := m.held.LoadOrStore(key, released)
		if !busy {
			return func() {
				m.held.Delete(key)
				close(released)
			}
		}
		<-other.(chan struct{})
	}
}

const minRecent = 8192

// recent is a concurrent map that keeps its latest minRecent entries, and at most twice as many.
type recent[K comparable, V any] struct {
	mu           sync.Mutex
	newer, older map[K]V
}

func (r *recent[K, V]) get(key K) (v V, ok bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if v, ok = r.newer[key]; !ok {
		v, ok = r.older[key]
	}
	return v, ok
}

func (r *recent[K, V]) put(key K, v V) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.putLocked(key, v)
}

// getOrPut returns the value of key, which it creates if there is none, and keeps it recent.
func (r *recent[K, V]) getOrPut(key K, create func() V) V {
	r.mu.Lock()
	defer r.mu.Unlock()
	v, ok := r.newer[key]
	if !ok {
		if v, ok = r.older[key]; !ok {
			v = create()
		}
		r.putLocked(key, v)
	}
	return v
}

func (r *recent[K, V]) putLocked(key K, v V) {
	if r.newer == nil || len(r.newer) >= minRecent {
		r.newer, r.older = map[K]V{}, r.newer
	}
	r.newer[key] = v
}
