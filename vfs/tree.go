package vfs

import (
	"errors"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm/volume"
)

// A namespace finds names in a volume's directories, live or in a snapshot, and checks that a
// user may use those directories.
type namespace struct {
	*env
	replica *replica
	inodes  *inodeReader
	queues  *readQueues
	parents parentHints
}

// lookups bounds the attempts of a lookup whose result keeps disappearing.
const lookups = 4

// dir returns the attributes of directory f, if r's user has the rights want there.
func (ns *namespace) dir(r *Request, f File, want uint32) (Attr, error) {
	a, err := ns.inodes.attr(r, f)
	switch {
	case err != nil:
		return Attr{}, err
	case a.Type == cluster.TypeSymlink && want == volume.MayExec:
		return Attr{}, cluster.ESYMLINK
	case a.Type != cluster.TypeDirectory:
		return Attr{}, cluster.ENOTDIR
	case !volume.Allowed(&a, &r.cred, want):
		return Attr{}, cluster.EACCES
	}
	return a, ns.checkPast(r, f, &a, want)
}

// Lookup implements FS.
func (s *System) Lookup(r *Request, dir File, name string) (File, Attr, error) {
	if dir == Root {
		return s.lookupVolume(r, name)
	}
	m, err := s.mount(dir)
	if err != nil {
		return File{}, Attr{}, err
	}
	if _, err := m.names.dir(r, dir, volume.MayExec); err != nil {
		return File{}, Attr{}, err
	}
	if errno := CheckName(name); errno != cluster.OK {
		return File{}, Attr{}, errno
	}
	if dir.Control() {
		return m.inodes.controlOf(dir).lookup(r, dir, name)
	}
	if !dir.Live() {
		return m.names.lookupSnapshot(r, dir, name)
	}
	return m.names.lookup(r, dir, name)
}

// lookup finds a name in a directory that the user may search.
func (ns *namespace) lookup(r *Request, dir File, name string) (File, Attr, error) {
	// The directory's attributes may have come from the request's last command, which the local
	// replica must apply first.
	if err := ns.replica.settle(r); err != nil {
		return File{}, Attr{}, err
	}
	for range lookups {
		e, ok := ns.View.Lookup(dir.Ino, name)
		if _, isAside := ns.View.AsideAt(dir.Ino, name, r.cred.UID); !ok && isAside {
			a, exists := ns.View.Inode(volume.AsideIno(name))
			e, ok = volume.Dirent{Ino: a.Ino, Gen: a.Gen}, exists
		}
		if !ok && name == SnapshotDir {
			return snapshotDir{ns.inodes, dir}.find(r)
		}
		if !ok && r.offersControl(name) {
			a, err := ns.inodes.shown(r, dir.At(firstControl))
			return dir.At(firstControl), a, err
		}
		if !ok {
			return File{}, Attr{}, cluster.ENOENT
		}
		ns.noteParent(e.Ino, dir.Ino)
		f := File{Volume: ns.ID, Ino: e.Ino, Gen: e.Gen}
		a, err := ns.inodes.shown(r, f)
		if errors.Is(err, cluster.ESTALE) {
			continue // removed between the two reads
		}
		if err != nil {
			return File{}, Attr{}, err
		}
		return f, a, nil
	}
	return File{}, Attr{}, cluster.EAGAIN
}

func (s *System) lookupVolume(r *Request, name string) (File, Attr, error) {
	if errno := CheckName(name); errno != cluster.OK {
		return File{}, Attr{}, errno
	}
	for _, v := range s.volumes() {
		if v.Name == name {
			return s.VolumeRoot(r, v.ID)
		}
	}
	return File{}, Attr{}, cluster.ENOENT
}

// root returns the volume's root directory.
func (ns *namespace) root(r *Request) (File, Attr, error) {
	a, ok := ns.View.Inode(cluster.RootIno)
	if !ok {
		if err := ns.replica.strict(r); err != nil {
			return File{}, Attr{}, err
		}
		if a, ok = ns.View.Inode(cluster.RootIno); !ok {
			return File{}, Attr{}, cluster.EAGAIN // not formatted yet
		}
	}
	f := ns.file(&a)
	a, err := ns.inodes.shown(r, f)
	return f, a, err
}

// LookupParent implements FS.
func (s *System) LookupParent(r *Request, dir File) (File, Attr, error) {
	if dir == Root {
		return File{}, Attr{}, cluster.ENOENT
	}
	m, err := s.mount(dir)
	if err != nil {
		return File{}, Attr{}, err
	}
	if !dir.Live() {
		return m.names.snapshotParent(r, dir)
	}
	if dir.Ino == cluster.RootIno {
		if _, err := m.names.dir(r, dir, volume.MayExec); err != nil {
			return File{}, Attr{}, err
		}
		return Root, s.rootAttr(), nil
	}
	for range lookups {
		d, err := m.names.dir(r, dir, volume.MayExec)
		if err != nil {
			return File{}, Attr{}, err
		}
		if err := m.replica.settle(r); err != nil {
			return File{}, Attr{}, err
		}
		p, ok := m.View.Inode(d.Parent)
		if !ok {
			continue // moved meanwhile
		}
		f := m.file(&p)
		a, err := m.inodes.shown(r, f)
		return f, a, err
	}
	return File{}, Attr{}, cluster.EAGAIN
}

// Readlink implements FS.
func (s *System) Readlink(r *Request, f File) (string, error) {
	if f == Root || f.synthetic() {
		return "", cluster.EINVAL
	}
	m, err := s.mount(f)
	if err != nil {
		return "", err
	}
	if _, err := m.inodes.get(r, f); err != nil {
		return "", err
	}
	view, err := m.replica.viewOf(f)
	if err != nil {
		return "", err
	}
	target, err := view.Readlink(f.Ino)
	return target, m.replica.confirm(f, err)
}

// ReadDir implements FS.
func (s *System) ReadDir(r *Request, dir File, cookie uint64, attrs bool, fn func(*Dirent) bool) (bool, error) {
	if dir == Root {
		return s.readVolumes(r, cookie, attrs, fn)
	}
	m, err := s.mount(dir)
	if err != nil {
		return false, err
	}
	if _, err := m.names.dir(r, dir, volume.MayRead); err != nil {
		return false, err
	}
	if dir.Control() {
		return m.inodes.controlOf(dir).list(r, dir, cookie, attrs, fn)
	}
	if !dir.Live() {
		return m.names.listSnapshot(r, dir, cookie, attrs, fn)
	}
	if _, sealed := m.sealed.inode(dir); attrs && !sealed { // any entry may have a write in flight
		if err := m.replica.strict(r); err != nil {
			return false, err
		}
	}
	if err := m.replica.settle(r); err != nil {
		return false, err
	}
	var d Dirent
	var a Attr
	return m.names.entries(r, m.View, dir.Ino, cookie, attrs, func(e *volume.Dirent) bool {
		m.names.noteParent(e.Ino, dir.Ino)
		d = Dirent{
			Cookie: e.Cookie, Name: e.Name, Type: e.Type, MountedOn: e.Ino,
			File: File{Volume: m.ID, Ino: e.Ino, Gen: e.Gen},
		}
		if attrs {
			stored, ok := m.replica.peek(d.File)
			if !ok {
				return true // removed while the directory is being read
			}
			a = m.inodes.show(r, stored)
			d.Attr = &a
		}
		return fn(&d)
	})
}

// readVolumes is ReadDir of the list of volumes.
func (s *System) readVolumes(r *Request, cookie uint64, attrs bool, fn func(*Dirent) bool) (bool, error) {
	for _, v := range s.volumes() {
		c := uint64(v.ID) + 2
		if c <= cookie {
			continue
		}
		f, a, err := s.VolumeRoot(r, v.ID)
		if errors.Is(err, cluster.ESTALE) && !errors.Is(err, ErrAbsent) {
			continue // deleted meanwhile
		}
		if err != nil {
			return false, err
		}
		d := Dirent{Cookie: c, Name: v.Name, File: f, Type: cluster.TypeDirectory, MountedOn: CoveredBy(v.ID)}
		if attrs {
			d.Attr = &a
		}
		if !fn(&d) {
			return false, nil
		}
	}
	return true, nil
}

// noteParent remembers a file's directory, so that `hawser top` can name the file and its siblings can be read ahead.
func (ns *namespace) noteParent(ino, dir Ino) {
	ns.parents.set(ns.ID, ino, dir)
}
