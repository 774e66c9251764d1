package vfs

import (
	"context"
	"slices"
)

// Suspend marks a volume that is changing pools, or ends that. Protocols delay the requests for a
// suspended volume, and do not refer its clients anywhere. Calls with its files still work while it
// is mounted, so that requests in progress can finish.
func (s *System) Suspend(id VolumeID, suspended bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	var ids []VolumeID
	if old := s.suspended.Load(); old != nil {
		ids = slices.DeleteFunc(slices.Clone(*old), func(other VolumeID) bool { return other == id })
	}
	if suspended {
		ids = append(ids, id)
	}
	if len(ids) == 0 {
		s.suspended.Store(nil)
	} else {
		s.suspended.Store(&ids)
	}
}

// Suspended implements ReferralFS.
func (s *System) Suspended(id VolumeID) bool {
	ids := s.suspended.Load()
	return ids != nil && slices.Contains(*ids, id)
}

// FlushVolume deletes the states of a volume that are queued for deletion. If
// the volume is being unmounted, it waits until that has ended, after which this front-end
// proposes no more commands to it.
func (s *System) FlushVolume(ctx context.Context, id VolumeID) error {
	s.mu.Lock()
	m, e := (*s.mounts.Load())[id], s.ending[id]
	s.mu.Unlock()
	if m != nil {
		m.drops.flush(ctx)
		return m.closes.finish(ctx)
	}
	if e == nil {
		return nil
	}
	select {
	case <-e.done:
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}
