package nlm

import (
	"sync"

	"github.com/hawserfs/hawser/internal/twogen"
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
	mu      sync.Mutex
	entries twogen.Map[K, V]
}

func (r *recent[K, V]) get(key K) (v V, ok bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.entries.Get(key)
}

func (r *recent[K, V]) put(key K, v V) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.entries.PutBounded(key, v, minRecent)
}

// getOrPut returns the value of key, which it creates if there is none, and keeps it recent.
func (r *recent[K, V]) getOrPut(key K, create func() V) V {
	r.mu.Lock()
	defer r.mu.Unlock()
	v, ok := r.entries.Renew(key, minRecent)
	if !ok {
		v = create()
		r.entries.PutBounded(key, v, minRecent)
	}
	return v
}
