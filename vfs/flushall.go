package vfs

import (
	"context"
	"fmt"
)

// Flush commits all dirty data, deletes the states that are queued for deletion, and waits for
// the opens that are being recorded. A front-end calls it during a handoff, once the address's
// requests have ended. Data committed later could overwrite what the clients write through the
// next node, and leftover states would still count as theirs.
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
		if err := m.buffer.flushAll(ctx); err != nil && first == nil {
			first = fmt.Errorf("vfs: committing unstable data of volume %s: %w", m.Name, err)
		}
		m.drops.flush(ctx)
		if err := m.closes.finish(ctx); err != nil && first == nil {
			first = err
		}
	}
	return first
}

// flushSoon wakes the flusher of every volume that has dirty data.
func (s *System) flushSoon() {
	for _, m := range s.list() {
		if m.dirty.any() {
			m.buffer.flusher.Notify()
		}
	}
}
