package disk

import (
	"context"
	"encoding/hex"
	"errors"
	"slices"
	"time"

	"github.com/hawserfs/hawser/internal/event"
	"github.com/hawserfs/hawser/internal/wait"
)

// A store is closed when it is removed, so that its disk can be unmounted. But a store that is
// opened after its removal stays open for as long as it is listed: after a forced removal it may
// hold the only copies of some data, which readers still find there.

// expectRemoval makes a removal of the store close it.
func (s *Set) expectRemoval(d Disk) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if slices.ContainsFunc(s.open, func(o Disk) bool { return o.Store == d.Store }) {
		s.closeOnRemoval[d.Store] = true
	}
}

// isUnwanted reports whether a store that is not part of the cluster is to be closed.
func (s *Set) isUnwanted(d Disk) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.closeOnRemoval[d.Store] || !s.isListed(d.Dir())
}

// closeDisk closes a disk and takes it out of the set. Its path stays in the inventory.
func (s *Set) closeDisk(d Disk) {
	path := absolute(d.Dir())
	s.mu.Lock()
	s.open = slices.DeleteFunc(s.open, func(o Disk) bool { return o.Store == d.Store })
	delete(s.closeOnRemoval, d.Store)
	s.unavailable[path], s.closedPaths[path] = errClosing, s.isListed(path)
	s.mu.Unlock()

	if err := d.closeUnlessHung(); err != nil {
		s.log.Warn("failed to close a disk that is no longer in use", event.Disk.Attr(), "disk", path, "err", err)
	} else {
		s.log.Info("closed a disk that is no longer in use; it can be unmounted", event.Disk.Attr(), "disk", path, "device", d.Device.Device, "serial", d.Device.Serial)
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	delete(s.unavailable, path)
}

// closeWait bounds AwaitClosed.
const closeWait = 20 * time.Second

// AwaitClosed has a store that was removed closed, if it is open here, and waits a while for that.
func (s *Set) AwaitClosed(ctx context.Context, uuid [16]byte) {
	ctx, cancel := context.WithTimeout(ctx, closeWait)
	defer cancel()
	for _, d := range s.All() {
		if d.UUID() == uuid {
			s.expectRemoval(d)
		}
	}
	for s.holds(uuid) && ctx.Err() == nil {
		s.changed.Notify()
		wait.Sleep(ctx, 20*time.Millisecond)
	}
}

// holds reports whether a store is open or being closed.
func (s *Set) holds(uuid [16]byte) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	path := s.inventory.pathOf(hex.EncodeToString(uuid[:]))
	return errors.Is(s.unavailable[path], errClosing) || slices.ContainsFunc(s.open, func(d Disk) bool { return d.UUID() == uuid })
}
