package vfs

import (
	"cmp"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm/volume"
)

// A snapshotTree reads the files of one snapshot. Records vanish when the snapshot is
// deleted, so every method checks Err after it has read.
type snapshotTree struct {
	volume.SnapshotView
	env *env
}

// snapshotTree opens a snapshot. Only its existence can change, so it takes a read index
// only if the snapshot is unknown here, or to notice a deletion within Config.Stale.
func (rep *replica) snapshotTree(r *Request, id SnapshotID) (snapshotTree, error) {
	if !rep.cfg.NoSealLeaseReads && rep.recent() {
		if view, err := rep.View.At(id); err == nil {
			return snapshotTree{view, rep.env}, nil
		}
	}
	if err := rep.strict(r); err != nil {
		return snapshotTree{}, err
	}
	view, err := rep.View.At(id)
	return snapshotTree{view, rep.env}, err
}

// find returns an inode with its stored attributes. Unlinked files are not part of a snapshot.
func (t *snapshotTree) find(ino Ino) (File, Attr, error) {
	a, ok := t.Inode(ino)
	if !ok || a.Nlink == 0 || t.Err() != nil {
		return File{}, Attr{}, cluster.ESTALE
	}
	a.Seal = 0
	return t.env.file(&a).At(t.Info.ID), a, nil
}

// attr returns the stored attributes of f, but with the Class.OldVersions that is in effect for it.
func (t *snapshotTree) attr(f File) (Attr, error) {
	found, a, err := t.find(f.Ino)
	shared := isShared(f, &a)
	if shared {
		found = found.Shared()
	}
	if err != nil || found != f {
		return Attr{}, cluster.ESTALE
	}
	a.Class.OldVersions = cluster.PrivateVersions
	if shared || a.Type == cluster.TypeDirectory && t.SharesOldVersions(a.Ino) {
		a.Class.OldVersions = cluster.SharedVersions
	}
	return a, nil
}

// entry returns the File of a directory's entry. shared is that directory's SharesOldVersions.
func (t *snapshotTree) entry(e *volume.Dirent, shared bool) File {
	f := File{Volume: t.env.ID, Ino: e.Ino, Gen: e.Gen, Snapshot: t.Info.ID}
	if shared && e.Type != cluster.TypeDirectory {
		return f.Shared()
	}
	return f
}

// shown is attr with the attributes that clients see.
func (t *snapshotTree) shown(f File) (Attr, error) {
	a, err := t.attr(f)
	return t.env.showPast(a), err
}

// lookupSnapshot finds a name in a directory that is not live and that the user may search.
func (ns *namespace) lookupSnapshot(r *Request, dir File, name string) (File, Attr, error) {
	if dir.Snapshot == SnapshotList {
		return snapshotDir{ns.inodes, dir.At(0)}.lookup(r, name)
	}
	t, err := ns.replica.snapshotTree(r, dir.Snapshot)
	if err != nil {
		return File{}, Attr{}, err
	}
	e, ok := t.Lookup(dir.Ino, name)
	if !ok {
		return File{}, Attr{}, cmp.Or[error](t.Err(), cluster.ENOENT)
	}
	ns.noteParent(e.Ino, dir.Ino)
	f := t.entry(&e, t.SharesOldVersions(dir.Ino))
	a, err := t.shown(f)
	return f, a, err
}

// snapshotParent returns the parent that dir had in its snapshot.
func (ns *namespace) snapshotParent(r *Request, dir File) (File, Attr, error) {
	a, err := ns.dir(r, dir, volume.MayExec)
	if err != nil {
		return File{}, Attr{}, err
	}
	switch {
	case dir.Snapshot == SnapshotList, dir.IsControlDir():
		a, err = ns.inodes.shown(r, dir.At(0))
		return dir.At(0), a, err
	case dir.Control():
		a, err = ns.inodes.shown(r, dir.At(firstControl))
		return dir.At(firstControl), a, err
	case dir.Ino == cluster.RootIno:
		a, err = ns.inodes.shown(r, dir.At(SnapshotList))
		return dir.At(SnapshotList), a, err
	}
	t, err := ns.replica.snapshotTree(r, dir.Snapshot)
	if err != nil {
		return File{}, Attr{}, err
	}
	parent, _, err := t.find(a.Parent)
	if err != nil {
		return File{}, Attr{}, err
	}
	a, err = t.shown(parent)
	return parent, a, err
}

// listSnapshot is ReadDir of a directory that is not live and that the user may read.
func (ns *namespace) listSnapshot(r *Request, dir File, cookie uint64, attrs bool, fn func(*Dirent) bool) (bool, error) {
	if dir.Snapshot == SnapshotList {
		return snapshotDir{ns.inodes, dir.At(0)}.list(r, cookie, attrs, fn)
	}
	t, err := ns.replica.snapshotTree(r, dir.Snapshot)
	if err != nil {
		return false, err
	}
	var d Dirent
	var a Attr
	shared := t.SharesOldVersions(dir.Ino)
	eof, waitErr := ns.entries(r, t.View, dir.Ino, cookie, attrs, func(e *volume.Dirent) bool {
		ns.noteParent(e.Ino, dir.Ino)
		f := t.entry(e, shared)
		d = Dirent{Cookie: e.Cookie, Name: e.Name, Type: e.Type, File: f, MountedOn: f.ID()}
		if attrs {
			a, err = t.shown(f)
			d.Attr = &a
		}
		return err == nil && fn(&d)
	})
	return eof, cmp.Or(t.Err(), waitErr, err)
}

// admitReader answers an open or lock of a file that is not live. Readers cannot conflict
// and do not keep a snapshot alive, so nothing is recorded.
func (s *System) admitReader(r *Request, f File, write bool) error {
	_, _, err := s.regularMount(r, f)
	if err == nil && write {
		return cluster.EROFS
	}
	return err
}
