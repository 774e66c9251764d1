package vfs

import (
	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm/volume"
	"github.com/hawserfs/hawser/internal/acl"
)

// An inodeReader returns the attributes of a volume's files: first as they are stored, at the
// consistency that a request needs, and then as clients see them.
type inodeReader struct {
	*env
	replica *replica
	mirror  *mirrorGate
	sealed  *sealLease
	opens   *openTable
	drops   *dropQueue
}

// get returns the stored attributes of f, with every change that completed before r
// began, in both consistency classes. It fails with ESTALE if f is gone or a removed directory.
// Other files and directories may still lag; see strictFor.
func (in *inodeReader) get(r *Request, f File) (Attr, error) {
	if !f.Live() {
		return in.past(r, f)
	}
	if a, ok := in.sealed.inode(f); ok {
		return a, nil
	}
	a, ok, err := in.replica.findCurrent(r, f)
	if err != nil {
		return Attr{}, err
	}
	if !ok || a.Nlink == 0 && !in.accessible(&a) || in.View.Removed(&a) {
		return Attr{}, cluster.ESTALE
	}
	if in.mirror.switching(&a) {
		return Attr{}, cluster.EAGAIN
	}
	return a, nil
}

// past is get for a file that is not live.
func (in *inodeReader) past(r *Request, f File) (Attr, error) {
	if f.Snapshot == SnapshotList {
		return snapshotDir{in, f.At(0)}.attr(r)
	}
	if f.Control() {
		return in.controlOf(f).attr(r, f)
	}
	t, err := in.replica.snapshotTree(r, f.Snapshot)
	if err != nil {
		return Attr{}, err
	}
	return t.attr(f)
}

// forRead is get for reading the data of an open file. For a relaxed file the
// result may lag by up to Config.Stale, so it must not be returned to a client.
func (in *inodeReader) forRead(r *Request, f File) (Attr, error) {
	if a, ok := in.sealed.inode(f); ok {
		return a, nil
	}
	if !r.on(in.ID).strict {
		if a, ok := in.replica.peek(f); ok && a.Class.Consistency == cluster.Relaxed {
			if err := in.replica.relaxed(r); err != nil {
				return Attr{}, err
			}
			if a, ok = in.replica.peek(f); ok && (a.Nlink > 0 || in.accessible(&a)) {
				return a, nil
			}
		}
	}
	return in.get(r, f)
}

// accessible reports whether an unlinked file is still accessible: it is open here, it has a recorded
// open, or a fenced front-end may have had it open. Otherwise it is about to be freed.
func (in *inodeReader) accessible(a *Attr) bool {
	open := a.Type != cluster.TypeRegular || in.opens.has(a.Ino)
	if !open {
		in.View.States(a.Ino, func(st *volume.State) bool {
			open = !in.drops.has(a.Ino, st.Other)
			return !open
		})
	}
	return open || in.View.HeldOver(a.Ino)
}

// attr is like get, but prefers the attributes that r's last command returned.
func (in *inodeReader) attr(r *Request, f File) (Attr, error) {
	if a := r.remembered(in.ID, f.Ino); a != nil && in.file(a) == f {
		return *a, nil
	}
	return in.get(r, f)
}

// regular returns the attributes of the regular file f. They may be stale, which is enough for
// callers that need only its type and class.
func (in *inodeReader) regular(r *Request, f File) (Attr, error) {
	a, ok := in.replica.peek(f)
	if !ok && f.Live() && in.opens.has(f.Ino) {
		// This front-end probably just created it: no read index is needed.
		if err := in.replica.settleOwn(r); err != nil {
			return Attr{}, err
		}
		a, ok = in.replica.peek(f)
	}
	if !ok {
		var err error
		if a, err = in.get(r, f); err != nil {
			return Attr{}, err
		}
	}
	return a, isRegular(&a)
}

func isRegular(a *Attr) error {
	switch a.Type {
	case cluster.TypeRegular:
		return nil
	case cluster.TypeDirectory:
		return cluster.EISDIR
	case cluster.TypeSymlink:
		return cluster.ESYMLINK
	}
	return cluster.EINVAL
}

// changeShift is the number of bits that the change attribute of clients has below a log index.
const changeShift = volume.ChangeShift

// show returns stored attributes as clients see them.
func (in *inodeReader) show(a Attr) Attr {
	a.Change = volume.ShownChange(&a)
	a.Kept = cluster.Kept{}
	if (a.ACL != "" || a.Seal != 0 || in.mirror.enabled.Load()) && in.cfg.level6Rules() {
		a.Mode = acl.VisibleMode(&a)
		in.showImmutable(&a)
	}
	return a
}

// shown returns f's attributes as r's user sees them.
func (in *inodeReader) shown(r *Request, f File) (Attr, error) {
	if f.Control() {
		return in.past(r, f)
	}
	if !f.Live() {
		a, err := in.past(r, f)
		return in.showPast(a), err
	}
	a, err := in.attr(r, f)
	if err != nil {
		return Attr{}, err
	}
	return in.show(a), nil
}

// showInfo converts a stored ChangeInfo to the values that clients see.
func showInfo(c ChangeInfo) ChangeInfo {
	return ChangeInfo{Before: c.Before << changeShift, After: c.After << changeShift}
}
