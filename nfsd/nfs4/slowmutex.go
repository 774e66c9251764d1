package nfs4

import "sync"

// A slowMutex is a mutex that may be held across a Raft command. Its waiters block on a channel,
// because a wait for a sync.Mutex stops the virtual time of testing/synctest, so that the command
// would never end. The zero value is unlocked.
type slowMutex struct {
	mu       sync.Mutex
	held     bool
	released chan struct{} // nil unless a goroutine waits
}

// Lock waits until the mutex is free, and takes it.
func (m *slowMutex) Lock() {
	m.mu.Lock()
	defer m.mu.Unlock()
	for m.held {
		if m.released == nil {
			m.released = make(chan struct{})
		}
		released := m.released
		m.mu.Unlock()
		<-released
		m.mu.Lock()
	}
	m.held = true
}

// Unlock frees the mutex.
func (m *slowMutex) Unlock() {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.held = false
	if m.released != nil {
		close(m.released)
		m.released = nil
	}
}
