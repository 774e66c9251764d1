package vfs

import (
	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm"
	"github.com/hawserfs/hawser/cluster/fsm/volume"
)

// attributed returns the volume of f, if the user may read f's extended attributes.
func (s *System) attributed(r *Request, f File) (*mount, error) {
	if f == Root {
		return nil, cluster.ENOTSUP
	}
	m, err := s.mount(f)
	if err != nil {
		return nil, err
	}
	a, err := m.inodes.get(r, f)
	switch {
	case err != nil:
		return nil, err
	case a.Type != cluster.TypeRegular && a.Type != cluster.TypeDirectory:
		return m, nil // it has none, and as on Linux anyone may learn that
	case !volume.Allowed(&a, &r.cred, volume.MayRead):
		return nil, cluster.EACCES
	}
	return m, m.names.checkPast(r, f, &a, volume.MayRead)
}

// Getxattr implements FS.
func (s *System) Getxattr(r *Request, f File, name string) ([]byte, error) {
	m, err := s.attributed(r, f)
	if err != nil {
		return nil, err
	}
	if f.synthetic() {
		return nil, cluster.ENODATA
	}
	view, err := m.replica.viewOf(f)
	if err != nil {
		return nil, err
	}
	value, err := view.Xattr(f.Ino, name)
	return value, m.replica.confirm(f, err)
}

// Listxattr implements FS.
func (s *System) Listxattr(r *Request, f File) ([]string, error) {
	m, err := s.attributed(r, f)
	if err != nil || f.synthetic() {
		return nil, err
	}
	view, err := m.replica.viewOf(f)
	if err != nil {
		return nil, err
	}
	names, err := view.Xattrs(f.Ino)
	return names, m.replica.confirm(f, err)
}

// Setxattr implements FS.
func (s *System) Setxattr(r *Request, f File, name string, value []byte, how CreateHow) (ChangeInfo, error) {
	return s.changeXattr(r, f, volume.SetXattr{
		Cred: r.cred, Ino: f.Ino, Name: name, Value: value, How: volume.CreateHow(how),
	})
}

// Removexattr implements FS.
func (s *System) Removexattr(r *Request, f File, name string) (ChangeInfo, error) {
	return s.changeXattr(r, f, volume.RemoveXattr{Cred: r.cred, Ino: f.Ino, Name: name})
}

func (s *System) changeXattr(r *Request, f File, c fsm.Body) (ChangeInfo, error) {
	if f == Root {
		return ChangeInfo{}, cluster.ENOTSUP
	}
	k, err := s.begin(r, f)
	if err != nil {
		return ChangeInfo{}, err
	}
	body, done, err := k.executed(c.Kind())
	if !done {
		if err := k.m.inodes.admitChange(r, f); err != nil {
			return ChangeInfo{}, err
		}
		body, err = k.propose(c)
	}
	if err != nil {
		return ChangeInfo{}, err
	}
	res, err := volume.DecodeXattrResult(body)
	info := showInfo(res.Change)
	if res.Kept != 0 {
		info.Before = res.Kept
	}
	return info, err
}
