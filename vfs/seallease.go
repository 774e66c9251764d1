package vfs

import (
	"context"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm"
	"github.com/hawserfs/hawser/cluster/fsm/volume"
	"github.com/hawserfs/hawser/internal/leaseclock"
	"github.com/hawserfs/hawser/internal/wait"
)

// A sealLease lets a front-end read sealed trees without a read index. It covers the
// trees that were sealed at a read index, and lasts for Config.SealLease from before that
// index was requested. Unsealing takes longer, so a partitioned or lagging front-end
// falls back to read indexes before the tree can change.
type sealLease struct {
	*env
	replica  *replica
	proposer *proposer

	wake wait.Signal

	mu   sync.Mutex // orders reading the seals with publishing them
	term atomic.Pointer[sealTerm]
}

// A sealTerm is one immutable version of a sealLease.
type sealTerm struct {
	expires time.Duration    // on the lease clock
	writer  cluster.WriterID // the session that renewed the lease
	seals   map[uint64]bool
}

// Sealed implements SealFS.
func (s *System) Sealed(f File) (SealID, bool) {
	if m := (*s.mounts.Load())[f.Volume]; m != nil {
		if !f.Live() {
			return m.snapshots.sealOfFile(f)
		}
		if a, ok := m.sealed.leased(f); ok && (!s.cfg.NoSealLeaseReads || m.sealed.inForce(a.Seal)) {
			return SealID{Volume: m.ID, Index: a.Seal}, true
		}
	}
	return SealID{}, false
}

// inForce consults the local replica, which is as recent as the last read index.
func (l *sealLease) inForce(id uint64) bool {
	s, _ := l.View.Seal(id)
	return s.State == volume.Sealed
}

// inode returns the attributes of f if it may be read without a read index.
func (l *sealLease) inode(f File) (Attr, bool) {
	if l.cfg.NoSealLeaseReads {
		return Attr{}, false
	}
	return l.leased(f)
}

// leased returns the attributes of f if the lease covers it.
func (l *sealLease) leased(f File) (Attr, bool) {
	// The term comes first: an inode read before it might lack the last write.
	t := l.term.Load()
	if t == nil {
		return Attr{}, false
	}
	a, ok := l.replica.peek(f)
	return a, ok && t.seals[a.Seal] && leaseclock.Now() < t.expires
}

// covers reports whether a belongs to a tree that was recently sealed.
func (l *sealLease) covers(a *Attr) bool {
	t := l.term.Load()
	return t != nil && t.seals[a.Seal]
}

// needed reports whether the lease has anything to cover.
func (l *sealLease) needed() bool { return l.term.Load() != nil }

// renew extends the lease if the volume has sealed trees.
func (l *sealLease) renew() {
	if !l.refresh() {
		return
	}
	session, err := l.proposer.writer.Session(l.base)
	if err != nil {
		return
	}
	expires := leaseclock.Now() + l.cfg.SealLease
	ctx, cancel := context.WithTimeout(l.base, l.cfg.SealLease)
	defer cancel()
	index, err := l.Group.ReadIndex(ctx)
	if err != nil || l.Group.WaitApplied(ctx, index) != nil {
		return
	}
	l.extend(expires, session.ID())
}

// refresh makes the lease cover the trees that are sealed in the local replica,
// and reports whether there are any. A tree that was sealed after the read
// index can only be unsealed after it, too, so the same expiry holds.
func (l *sealLease) refresh() bool { return l.extend(0, 0) }

// extend is like refresh, and makes the lease last until expires unless writer is fenced.
func (l *sealLease) extend(expires time.Duration, writer cluster.WriterID) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	if old := l.term.Load(); old != nil && old.expires > expires {
		expires, writer = old.expires, old.writer
	}
	t := &sealTerm{expires: expires, writer: writer, seals: map[uint64]bool{}}
	for _, s := range l.View.Seals() {
		if s.State == volume.Sealed {
			t.seals[s.ID] = true
		}
	}
	// Unsealing does not wait for the delegations of a writer that was fenced before the
	// tree was sealed. Reading the writer after the seals finds every such fence.
	if w, ok := fsm.LoadWriter(l.View.Reader, writer); !ok || w.Fenced {
		t.expires = 0
	}
	if len(t.seals) == 0 {
		t = nil
	}
	l.term.Store(t)
	return t != nil
}

// underSeal reports whether the seal that has marked a is active.
func (l *sealLease) underSeal(a *Attr) bool {
	if a.Seal == 0 {
		return false
	}
	if t := l.term.Load(); t != nil && t.seals[a.Seal] && leaseclock.Now() < t.expires {
		return true
	}
	s, _ := l.View.Seal(a.Seal)
	return s.State.Active()
}
