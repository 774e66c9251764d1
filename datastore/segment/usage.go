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

// Room says how deletions would change a store's free space. All fields are in bytes.
type Room struct {
	Capacity uint64 `json:"capacity"`
	Free     uint64 `json:"free"`
	Dead     uint64 `json:"dead"`  // deleted, and not reclaimed yet
	Slack    uint64 `json:"slack"` // unused, but too little for a segment
	Segment  uint64 `json:"segment"`
}

// Room returns the store's room, which is zero while the store is out of service. Like RecentUsage,
// it does not wait for a hung disk.
func (s *Store) Room() Room {
	if s.Failed() != nil {
		return Room{}
	}
	dead := uint64(max(0, s.dead.Load())) // first, because reclaiming turns dead space into free space
	u := s.RecentUsage()
	return Room{Capacity: u.Capacity, Free: u.Free, Dead: dead, Slack: s.slack.Load(), Segment: uint64(s.segSize)}
}

// FreeAfter predicts Usage.Free once n more bytes are deleted and all dead space is reclaimed.
func (r Room) FreeAfter(n uint64) uint64 {
	segments := (r.Slack + r.Dead + n) / max(1, r.Segment)
	return min(r.Capacity, r.Free+segments*r.Segment)
}
