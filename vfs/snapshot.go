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
	m *mount
}

// snapshotTree opens a snapshot. Only its existence can change, so it takes a read index
// only if the snapshot is unknown here, or to notice a deletion within Config.Stale.
func (m *mount) snapshotTree(r *Request, id SnapshotID) (snapshotTree, error) {
	if !m.sys.cfg.NoSealLeaseReads && m.recent() {
		if view, err := m.View.At(id); err == nil {
			return snapshotTree{view, m}, nil
		}
	}
	if err := m.strict(r); err != nil {
		return snapshotTree{}, err
	}
	view, err := m.View.At(id)
	return snapshotTree{view, m}, err
}

// snapshotInode is mount.inode for a file that is not live.
func (m *mount) snapshotInode(r *Request, f File) (Attr, error) {
	if f.Snapshot == SnapshotList {
		return snapshotDir{m, f.At(0)}.attr(r)
	}
	t, err := m.snapshotTree(r, f.Snapshot)
	if err != nil {
		return Attr{}, err
	}
	return t.attr(f)
}

// viewOf returns the view that has f's records, or ESTALE if this node lacks f's snapshot.
// What is read from it must pass confirm before it reaches a client.
func (m *mount) viewOf(f File) (volume.View, error) {
	if f.Live() {
		return m.View, nil
	}
	view, err := m.View.At(f.Snapshot)
	return view.View, err
}

// confirm returns ESTALE if f's snapshot has been deleted, and otherwise err.
func (m *mount) confirm(f File, err error) error {
	_, deleted := m.viewOf(f)
	return cmp.Or(deleted, err)
}

// find returns an inode with its stored attributes. Unlinked files are not part of a snapshot.
func (t *snapshotTree) find(ino Ino) (File, Attr, error) {
	a, ok := t.Inode(ino)
	if !ok || a.Nlink == 0 || t.Err() != nil {
		return File{}, Attr{}, cluster.ESTALE
	}
	a.Seal = 0
	return t.m.file(&a).At(t.Info.ID), a, nil
}

func (t *snapshotTree) attr(f File) (Attr, error) {
	found, a, err := t.find(f.Ino)
	if err != nil || found != f {
		return Attr{}, cluster.ESTALE
	}
	return a, nil
}

// shown is find with the attributes that clients see.
func (t *snapshotTree) shown(ino Ino) (File, Attr, error) {
	f, a, err := t.find(ino)
	return f, t.m.showPast(a), err
}

// lookupSnapshot finds a name in a directory that is not live and that the user may search.
func (m *mount) lookupSnapshot(r *Request, dir File, name string) (File, Attr, error) {
	if dir.Snapshot == SnapshotList {
		return snapshotDir{m, dir.At(0)}.lookup(r, name)
	}
	t, err := m.snapshotTree(r, dir.Snapshot)
	if err != nil {
		return File{}, Attr{}, err
	}
	e, ok := t.Lookup(dir.Ino, name)
	if !ok {
		return File{}, Attr{}, cmp.Or[error](t.Err(), cluster.ENOENT)
	}
	return t.shown(e.Ino)
}

// snapshotParent returns the parent that dir had in its snapshot.
func (m *mount) snapshotParent(r *Request, dir File) (File, Attr, error) {
	a, err := m.dir(r, dir, volume.MayExec)
	if err != nil {
		return File{}, Attr{}, err
	}
	switch {
	case dir.Snapshot == SnapshotList:
		a, err = m.shown(r, dir.At(0))
		return dir.At(0), a, err
	case dir.Ino == cluster.RootIno:
		a, err = m.shown(r, dir.At(SnapshotList))
		return dir.At(SnapshotList), a, err
	}
	t, err := m.snapshotTree(r, dir.Snapshot)
	if err != nil {
		return File{}, Attr{}, err
	}
	return t.shown(a.Parent)
}

// listSnapshot is ReadDir of a directory that is not live and that the user may read.
func (m *mount) listSnapshot(r *Request, dir File, cookie uint64, attrs bool, fn func(*Dirent) bool) (bool, error) {
	if dir.Snapshot == SnapshotList {
		return snapshotDir{m, dir.At(0)}.list(r, cookie, attrs, fn)
	}
	t, err := m.snapshotTree(r, dir.Snapshot)
	if err != nil {
		return false, err
	}
	var d Dirent
	var a Attr
	eof := t.ReadDir(dir.Ino, cookie, func(e *volume.Dirent) bool {
		f := File{Volume: m.ID, Ino: e.Ino, Gen: e.Gen, Snapshot: dir.Snapshot}
		d = Dirent{Cookie: e.Cookie, Name: e.Name, Type: e.Type, File: f, MountedOn: f.ID()}
		if attrs {
			_, a, err = t.shown(e.Ino)
			d.Attr = &a
		}
		return err == nil && fn(&d)
	})
	return eof, cmp.Or(t.Err(), err)
}

// readSnapshot is mount.read for a file that is not live.
func (m *mount) readSnapshot(r *Request, rd *reading, f File, off uint64, n int) (Data, error) {
	a, err := m.regular(r, f)
	if err != nil {
		return Data{}, err
	}
	if off >= a.Size {
		rd.free()
		return Data{EOF: true}, nil
	}
	view, err := m.viewOf(f)
	if err != nil {
		return Data{}, err
	}
	end := min(off+uint64(n), a.Size)
	rd.segs = storedIn(rd.inline[:], view, rd.segs[:0], f.Ino, off, end)
	if !m.acquireCached(rd) && !locate(m.View, rd.segs) {
		err = cluster.ENOBLOB
	}
	if err := m.confirm(f, err); err != nil { // swept extents would read as holes
		return Data{}, err
	}
	b := exact
	if !r.striped {
		b = m.noteRead(f, m.windowFor(&a, rd.segs), off, end, a.Size)
	}
	if err := m.fetch(r.ctx, rd, rd.segs, off, end, b); err != nil {
		return Data{}, err
	}
	return Data{Bufs: rd.bufs, N: int(end - off), EOF: end == a.Size, Holes: rd.holes, Release: rd.release}, nil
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
