package vfs

import "context"

// Flush deletes the states that are queued for deletion, and waits for the opens that are being
// recorded. A front-end calls it during a handoff, once the address's requests have ended, because
// leftover states would still count as its clients'.
func (s *System) Flush(ctx context.Context) error {
	err := s.flush(ctx)
	for _, m := range s.list() {
		if busy := m.opens.recorded(ctx); err == nil {
			err = busy
		}
	}
	return err
}

func (s *System) flush(ctx context.Context) error {
	var first error
	for _, m := range s.list() {
		m.drops.flush(ctx)
		if err := m.closes.finish(ctx); err != nil && first == nil {
			first = err
		}
	}
	return first
}
