package vfs

import (
	"slices"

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
	if !ok || in.nameless(&a) && !in.accessible(&a) || in.View.Removed(&a) {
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

// A file without names is kept for those who have it open. Any other request for it comes from a client whose
// cached name is outdated, and only ESTALE makes that client look the name up again. So such a file:
//
//   - Can be read and written while anybody may have it open (accessible). A read-only open may be unknown after a
//     crash, and an NFSv3 or pNFS client uses no open of its own.
//   - Takes changes of its attributes only from a caller that has it open or may use an Aside (admitChange). A chmod by
//     name would otherwise succeed, and be lost.
//   - Gets a new name only from a caller that may use an Aside (System.Link).

// nameless reports whether a file is unlinked, or has all its names in a removed tree.
func (in *inodeReader) nameless(a *Attr) bool { return a.Nlink == 0 || in.View.InTrash(a) }

// accessible reports whether an unlinked file is still accessible: it is open here, it has a recorded
// open or an Aside, or a fenced front-end may have had it open. Otherwise it is about to be freed.
func (in *inodeReader) accessible(a *Attr) bool {
	aside := len(in.View.Asides(a.Ino)) > 0
	return aside || in.opens.has(a.Ino) || in.hasRecord(a.Ino, anyState) || in.View.HeldOver(a.Ino) ||
		a.Nlink > 0 && in.cfg.Now() < in.View.HoldEnds()
}

// AsideIno returns the inode number in a name that a client gives to a removed file, or 0 for any other name.
func AsideIno(name string) Ino { return volume.AsideIno(name) }

// hasOwnAside reports whether r's machine has made one of some Asides.
func (in *inodeReader) hasOwnAside(r *Request, asides []volume.Aside) bool {
	return slices.ContainsFunc(asides, func(a volume.Aside) bool {
		return a.Machine == r.machine.String() || a.Owner() == "" && r.machine.stateless
	})
}

// mayUseAside reports whether r's caller may be using a file that has an Aside. If its use would
// leave no open, then any caller may.
func (in *inodeReader) mayUseAside(r *Request, a *Attr) bool {
	asides := in.View.Asides(a.Ino)
	leavesNoOpen := r.machine.stateless || a.Type != cluster.TypeRegular
	return leavesNoOpen && len(asides) > 0 || in.hasOwnAside(r, asides)
}

// admitChange fails with ESTALE if f has no name, and r's caller is not known to have it open. If f loses
// its name afterwards, the change counts as the earlier of the two.
func (in *inodeReader) admitChange(r *Request, f File) error {
	isCallers := anyState
	if r.unopened.file == f {
		isCallers = func(st *volume.State) bool { return st.Client == r.unopened.client }
	} else if in.opens.has(f.Ino) {
		return nil
	}
	a, err := in.get(r, f)
	if err == nil && in.nameless(&a) && !in.hasRecord(f.Ino, isCallers) && !in.mayUseAside(r, &a) {
		return cluster.ESTALE
	}
	return err
}

func anyState(*volume.State) bool { return true }

// hasRecord reports whether a file has a recorded state that matches, and is not about to be dropped.
func (in *inodeReader) hasRecord(ino Ino, matches func(*volume.State) bool) (found bool) {
	in.View.States(ino, func(st *volume.State) bool {
		found = matches(st) && !in.drops.has(ino, st.Other)
		return !found
	})
	return found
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

// countLinks adds the hidden names to a.Nlink. Afterwards, Nlink equals Hidden if the file has no name that r's client
// can rightly have cached. Linux takes a file without links for stale, so a machine always sees its own Aside.
func (in *inodeReader) countLinks(r *Request, a *Attr) {
	if a.Nlink == 0 {
		switch asides := in.View.Asides(a.Ino); {
		case in.hasOwnAside(r, asides):
			a.Nlink, a.Hidden = uint32(len(asides)), 0
		case slices.ContainsFunc(asides, func(x volume.Aside) bool { return !x.Shared }):
			a.Hidden = 0
		}
	}
	a.Nlink += uint32(a.Hidden)
}

// show returns stored attributes as r's client sees them.
func (in *inodeReader) show(r *Request, a Attr) Attr {
	in.countLinks(r, &a)
	a.Change = volume.ShownChange(&a)
	a.Kept = cluster.Kept{}
	if a.ACL != "" || a.Seal != 0 || in.mirror.enabled.Load() {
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
	return in.show(r, a), nil
}

// showInfo converts a stored ChangeInfo to the values that clients see.
func showInfo(c ChangeInfo) ChangeInfo {
	return ChangeInfo{Before: c.Before << changeShift, After: c.After << changeShift}
}
