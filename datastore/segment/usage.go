package segment

import "time"

// usageWait is how long RecentUsage waits for the file system.
const usageWait = 50 * time.Millisecond

// RecentUsage is Usage for heartbeats and status, which must not wait for a hung disk. If Usage
// does not return promptly, RecentUsage returns its previous result.
func (s *Store) RecentUsage() Usage {
	if s.measuring.CompareAndSwap(false, true) {
		done := make(chan struct{})
		go func() {
			s.measured.Store(new(s.Usage()))
			s.measuring.Store(false)
			close(done)
		}()
		select {
		case <-done:
		case <-time.After(usageWait):
		}
	}
	return *s.measured.Load()
}
