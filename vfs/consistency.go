package vfs

import (
	"errors"
	"fmt"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm/volume"
	"github.com/hawserfs/hawser/internal/acl"
	"github.com/hawserfs/hawser/internal/optrace"
)

// again converts an error for the client. It keeps an Errno other than EFENCED and ERETRY, and
// turns anything else into EAGAIN.
func again(doing string, err error) error {
	switch e, ok := errors.AsType[cluster.Errno](err); {
	case ok && e != cluster.EFENCED && e != cluster.ERETRY:
		return e
	}
	return fmt.Errorf("vfs: %s: %v: %w", doing, err, cluster.EAGAIN)
}

// strict waits until the local replica can serve linearizable reads for r. It obtains at most
// one read index per request.
func (m *mount) strict(r *Request) error {
	a := r.on(m.ID)
	if a.strict {
		return m.wait(r, a)
	}
	defer r.trace.Enter(r.trace.Enter(optrace.Raft))
	begin := m.sys.cfg.instant()
	index, err := m.readIndex(r.ctx)
	if err != nil {
		return again("obtaining a read index", err)
	}
	a.index, a.strict, a.here = max(a.index, index), true, false
	if err := m.wait(r, a); err != nil {
		return err
	}
	m.synced.set(begin)
	return nil
}

// settleOwn waits until the local replica has applied the changes of this front-end and of r.
func (m *mount) settleOwn(r *Request) error {
	if r.rightsOnly {
		return m.strictFor(r, noInode)
	}
	a := r.on(m.ID)
	if own := m.own.Load(); own > a.index {
		a.index, a.here = own, false
	}
	return m.wait(r, a)
}

// relaxed waits until the local replica lags by at most Config.Stale, and has applied the
// changes of this front-end and of r.
func (m *mount) relaxed(r *Request) error {
	a := r.on(m.ID)
	if own := m.own.Load(); own > a.index {
		a.index, a.here = own, false
	}
	if !a.strict && (r.fresh || !m.recent()) {
		return m.strict(r)
	}
	return m.wait(r, a)
}

// recent reports whether the local replica lags by at most Config.Stale.
func (m *mount) recent() bool { return m.synced.within(m.sys.cfg.Stale, m.sys.cfg.instant()) }

func (m *mount) wait(r *Request, a *readState) error {
	if a.here {
		return nil
	}
	if m.Group.Applied() < a.index {
		defer r.trace.Enter(r.trace.Enter(optrace.Raft))
		if err := m.Group.WaitApplied(r.ctx, a.index); err != nil {
			return again("waiting for the local replica to catch up", err)
		}
	}
	a.here = true
	return nil
}

// peek returns a live inode from the local replica, without waiting.
func (m *mount) peek(f File) (Attr, bool) {
	a, ok := m.View.Inode(f.Ino)
	return a, ok && a.Gen == f.Gen && f.Live()
}

// inode returns the stored attributes of f, with every change that completed before r
// began, in both consistency classes. It fails with ESTALE if f is gone.
// The attributes and data of other files may still lag; see strictFor.
func (m *mount) inode(r *Request, f File) (Attr, error) {
	if !f.Live() {
		return m.snapshotInode(r, f)
	}
	if a, ok := m.sealed.inode(f); ok {
		return a, nil
	}
	if err := m.strictFor(r, f.Ino); err != nil {
		return Attr{}, err
	}
	a, ok := m.peek(f)
	if !ok || a.Nlink == 0 && !m.open(&a) {
		return Attr{}, cluster.ESTALE
	}
	if m.switching(&a) {
		return Attr{}, cluster.EAGAIN
	}
	return a, nil
}

// inodeForRead is inode for reading the data of an open file. For a relaxed file the
// result may lag by up to Config.Stale, so it must not be returned to a client.
func (m *mount) inodeForRead(r *Request, f File) (Attr, error) {
	if a, ok := m.sealed.inode(f); ok {
		return a, nil
	}
	if !r.on(m.ID).strict {
		if a, ok := m.peek(f); ok && a.Class.Consistency == cluster.Relaxed {
			if err := m.relaxed(r); err != nil {
				return Attr{}, err
			}
			if a, ok = m.peek(f); ok && (a.Nlink > 0 || m.open(&a)) {
				return a, nil
			}
		}
	}
	return m.inode(r, f)
}

// open reports whether an unlinked file is still accessible: it is open here, it has a recorded
// open, or a fenced front-end may have had it open. Otherwise it is about to be freed.
func (m *mount) open(a *Attr) bool {
	open := a.Type != cluster.TypeRegular || m.opens.has(a.Ino)
	if !open {
		m.View.States(a.Ino, func(st *volume.State) bool {
			open = !m.drops.has(a.Ino, st.Other)
			return !open
		})
	}
	return open || m.View.HeldOver(a.Ino)
}

// attr is like inode, but prefers the attributes that r's last command returned.
func (m *mount) attr(r *Request, f File) (Attr, error) {
	if a := r.remembered(m.ID, f.Ino); a != nil && m.file(a) == f {
		return *a, nil
	}
	return m.inode(r, f)
}

// changeShift is the number of low bits of the change attribute that count buffered writes.
const changeShift = 16

// show returns stored attributes as clients see them, including this front-end's dirty data. h
// must be obtained before a is read, so that data which was flushed in between is in a.
// Otherwise the attributes could go backwards.
func (m *mount) show(a Attr, h *dirtyFile) Attr {
	a.Change <<= changeShift
	if h != nil {
		h.overlay(&a, m.View)
	}
	if (a.ACL != "" || a.Seal != 0 || m.mirror.enabled.Load()) && m.sys.level6Rules() {
		a.Mode = acl.VisibleMode(&a)
		m.showImmutable(&a)
	}
	return a
}

// showPast is show for a file that is not live.
func (m *mount) showPast(a Attr) Attr {
	a.Change <<= changeShift
	if a.ACL != "" && m.sys.level6Rules() {
		a.Mode = acl.VisibleMode(&a)
	}
	return a
}

// shown returns f's attributes as r's user sees them.
func (m *mount) shown(r *Request, f File) (Attr, error) {
	if !f.Live() {
		a, err := m.snapshotInode(r, f)
		return m.showPast(a), err
	}
	h := m.dirty.get(f.Ino, false)
	defer m.dirty.put(h)
	a, err := m.attr(r, f)
	if err != nil {
		return Attr{}, err
	}
	return m.show(a, h), nil
}

// showInfo converts a stored ChangeInfo to the values that clients see.
func showInfo(c ChangeInfo) ChangeInfo {
	return ChangeInfo{Before: c.Before << changeShift, After: c.After << changeShift}
}

func (m *mount) file(a *Attr) File { return File{Volume: m.ID, Ino: a.Ino, Gen: a.Gen} }
