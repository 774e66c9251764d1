package vfs

import "github.com/hawserfs/hawser/cluster"

// An InodeFS is an FS that finds files by inode number, for identifiers that are too
// short to contain a file handle.
type InodeFS interface {
	// FileOf returns the file with the inode number, or ESTALE. It checks no permission.
	FileOf(r *Request, volume VolumeID, ino Ino) (File, error)
}

// FileOf implements InodeFS.
func (s *System) FileOf(r *Request, volume VolumeID, ino Ino) (File, error) {
	m, err := s.mount(File{Volume: volume, Ino: ino})
	if err != nil {
		return File{}, err
	}
	if err := m.strict(r); err != nil {
		return File{}, err
	}
	a, ok := m.View.Inode(ino)
	if !ok {
		return File{}, cluster.ESTALE
	}
	return m.file(&a), nil
}
