package vfs

import (
	"context"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hawserfs/hawser/cluster/fsm"
	"github.com/hawserfs/hawser/cluster/fsm/volume"
)

// A sealLease lets a front-end read sealed trees without a read index. It covers the
// trees that were sealed at a read index, and lasts for Config.SealLease from before that
// index was requested. Unsealing takes longer, so a partitioned or lagging front-end
// falls back to read indexes before the tree can change.
type sealLease struct {
	m    *mount
	wake chan struct{}

	mu   sync.Mutex // orders reading the seals with publishing them
	term atomic.Pointer[sealTerm]
}

// A sealTerm is one immutable version of a sealLease.
type sealTerm struct {
	expires time.Time
	seals   map[uint64]bool
}

var _ SealFS = (*System)(nil)

// Sealed implements SealFS.
func (s *System) Sealed(f File) (SealID, bool) {
	if m := (*s.mounts.Load())[f.Volume]; m != nil {
		if a, ok := m.sealed.inode(f); ok {
			return SealID{Volume: m.ID, Index: a.Seal}, true
		}
	}
	return SealID{}, false
}

// inode returns the attributes of f if the lease covers it.
func (l *sealLease) inode(f File) (Attr, bool) {
	// The term comes first: an inode read before it might lack the last flush.
	t := l.term.Load()
	if t == nil {
		return Attr{}, false
	}
	a, ok := l.m.peek(f)
	return a, ok && t.seals[a.Seal] && time.Until(t.expires) > 0
}

// covers reports whether a belongs to a tree that was recently sealed.
func (l *sealLease) covers(a *Attr) bool {
	t := l.term.Load()
	return t != nil && t.seals[a.Seal]
}

// renew extends the lease if the volume has sealed trees.
func (l *sealLease) renew() {
	if !l.refresh(time.Time{}) {
		return
	}
	m := l.m
	session, err := m.writer.Session(m.base)
	if err != nil {
		return
	}
	expires := time.Now().Add(m.sys.cfg.SealLease)
	ctx, cancel := context.WithDeadline(m.base, expires)
	defer cancel()
	index, err := m.Group.ReadIndex(ctx)
	if err != nil || m.Group.WaitApplied(ctx, index) != nil {
		return
	}
	// Only live writers are asked to recall their delegations.
	if w, ok := fsm.LoadWriter(m.View.Reader, session.ID()); ok && !w.Fenced {
		l.refresh(expires)
	}
}

// refresh makes the lease cover the trees that are sealed in the local replica, at least
// until expires, and reports whether there are any. A tree that was sealed after the read
// index can only be unsealed after it, too, so the same expiry holds.
func (l *sealLease) refresh(expires time.Time) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	if old := l.term.Load(); old != nil && old.expires.After(expires) {
		expires = old.expires
	}
	t := &sealTerm{expires: expires, seals: map[uint64]bool{}}
	for _, s := range l.m.View.Seals() {
		if s.State == volume.Sealed {
			t.seals[s.ID] = true
		}
	}
	if len(t.seals) == 0 {
		t = nil
	}
	l.term.Store(t)
	return t != nil
}
