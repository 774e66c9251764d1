package nfs4

import (
	"slices"
	"sync"

	"github.com/hawserfs/hawser/vfs"
)

// A slowMutex is a mutex that may be held across a Raft command. Its waiters block on a channel,
// because a wait for a sync.Mutex stops the virtual time of testing/synctest, so that the command
// would never end. The zero value is unlocked.
type slowMutex struct {
	mu       sync.Mutex
	held     []vfs.VolumeID // see volumeMutex
	released chan struct{}  // nil unless a goroutine waits
}

// Lock waits until the mutex is free, and takes it.
func (m *slowMutex) Lock() { volumeMutex{slowMutex: m}.Lock() }

// Unlock frees the mutex.
func (m *slowMutex) Unlock() { volumeMutex{slowMutex: m}.Unlock() }

// A volumeMutex is one volume's use of a slowMutex. It does not exclude other volumes, which
// would otherwise wait for a holder that has lost its quorum.
type volumeMutex struct {
	*slowMutex
	volume vfs.VolumeID
}

// Lock waits until the mutex is free for the volume, and takes it.
func (m volumeMutex) Lock() {
	m.mu.Lock()
	defer m.mu.Unlock()
	for slices.Contains(m.held, m.volume) {
		if m.released == nil {
			m.released = make(chan struct{})
		}
		released := m.released
		m.mu.Unlock()
		<-released
		m.mu.Lock()
	}
	m.held = append(m.held, m.volume)
}

// Unlock frees the mutex for the volume.
func (m volumeMutex) Unlock() {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.held = slices.DeleteFunc(m.held, func(v vfs.VolumeID) bool { return v == m.volume })
	if m.released != nil {
		close(m.released)
		m.released = nil
	}
}
