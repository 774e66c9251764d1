// Package lanes runs background work in one goroutine for each volume, so that a volume without a
// quorum delays only its own work.
package lanes

import (
	"sync"

	"github.com/hawserfs/hawser/cluster"
)

// A Set holds the items that wait for their volume's goroutine. The zero value is ready for concurrent use.
type Set[T comparable] struct {
	running sync.WaitGroup

	mu      sync.Mutex
	waiting map[cluster.VolumeID]map[T]func() // has a volume while its goroutine runs
}

// Add has do called for an item, and does not block. If the item is already waiting, only one call is made.
// A volume's items are served in rounds, in no particular order.
func (s *Set[T]) Add(volume cluster.VolumeID, item T, do func()) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.waiting == nil {
		s.waiting = map[cluster.VolumeID]map[T]func(){}
	}
	if s.waiting[volume] == nil {
		s.waiting[volume] = map[T]func(){}
		s.running.Go(func() { s.serve(volume) })
	}
	s.waiting[volume][item] = do
}

func (s *Set[T]) serve(volume cluster.VolumeID) {
	for round := s.take(volume); len(round) > 0; round = s.take(volume) {
		for _, do := range round {
			do()
		}
	}
}

// take returns a volume's waiting items. If there are none, its goroutine must end.
func (s *Set[T]) take(volume cluster.VolumeID) map[T]func() {
	s.mu.Lock()
	defer s.mu.Unlock()
	round := s.waiting[volume]
	if len(round) == 0 {
		delete(s.waiting, volume)
	} else {
		s.waiting[volume] = map[T]func(){}
	}
	return round
}

// Wait returns when all items have been served. Add must not be called meanwhile.
func (s *Set[T]) Wait() { s.running.Wait() }
