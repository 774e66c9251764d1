package vfs

import (
	"errors"

	"github.com/hawserfs/hawser/cluster"
)

// A snapshotDir is the SnapshotDir of a live directory. Reads of it are linearizable.
//
// A new directory has no .snapshot until the next snapshot is taken. A client that has looked for it too early
// remembers that it was missing, until the directory is touched.
type snapshotDir struct {
	*inodeReader
	parent File
}

// find answers a lookup of SnapshotDir that found no real entry. Clients look a name up
// before they create it, so it stays free in directories that no snapshot has contained.
func (d snapshotDir) find(r *Request) (File, Attr, error) {
	a, err := d.attr(r)
	if err != nil {
		return File{}, Attr{}, err
	}
	if !d.View.PredatesSnapshots(d.parent.Ino) {
		return File{}, Attr{}, cluster.ENOENT
	}
	return d.parent.At(SnapshotList), d.showPast(a), nil
}

// removalError returns the error for a failed removal or rename of name in the parent.
// After ENOENT, a client would cache that SnapshotDir does not exist.
func (d snapshotDir) removalError(r *Request, name string, err error) error {
	if name == SnapshotDir && errors.Is(err, cluster.ENOENT) {
		if _, _, err := d.find(r); err == nil {
			return cluster.EROFS
		}
	}
	return err
}

func (d snapshotDir) attr(r *Request) (Attr, error) {
	if err := d.replica.strict(r); err != nil {
		return Attr{}, err
	}
	parent, err := d.get(r, d.parent)
	if err != nil {
		return Attr{}, err
	}
	index, at := d.View.SnapshotsChanged()
	return Attr{
		Ino: parent.Ino, Gen: parent.Gen, Parent: parent.Ino, Class: parent.Class,
		Type: cluster.TypeDirectory, Mode: 0o555, Size: 4096,
		Nlink: 1, // by convention, the number of subdirectories is unknown
		Atime: at, Mtime: at, Ctime: at, Btime: parent.Btime, Change: index,
	}, nil
}

// lookup returns the parent as it was in a snapshot. It must follow attr.
func (d snapshotDir) lookup(r *Request, name string) (File, Attr, error) {
	if s, ok := d.View.SnapshotNamed(name); ok {
		if s.Internal() && !r.cred.Root() {
			return File{}, Attr{}, cluster.EACCES // a client would cache ENOENT for its root too
		}
		f := d.parent.At(s.ID)
		if a, err := d.shown(r, f); !errors.Is(err, cluster.ESTALE) {
			return f, a, err
		}
	}
	return File{}, Attr{}, cluster.ENOENT
}

// list lists the snapshots that contain the parent, oldest first, except for internal ones. It must follow attr.
func (d snapshotDir) list(r *Request, cookie uint64, attrs bool, fn func(*Dirent) bool) (eof bool, _ error) {
	for _, s := range d.View.Snapshots() {
		f := d.parent.At(s.ID)
		e := Dirent{Cookie: uint64(s.ID) + 2, Name: s.Name, File: f, Type: cluster.TypeDirectory, MountedOn: f.ID()}
		if e.Cookie <= cookie || s.Internal() {
			continue
		}
		switch a, err := d.shown(r, f); {
		case errors.Is(err, cluster.ESTALE):
			continue
		case err != nil:
			return false, err
		case attrs:
			e.Attr = &a
		}
		if !fn(&e) {
			return false, nil
		}
	}
	return true, nil
}
