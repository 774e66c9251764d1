package vfs

import "slices"

// DirtyFiles returns the files of a volume for which this front-end has
// an unfinished operation of several commands.
func (s *System) DirtyFiles(id VolumeID) ([]Ino, error) {
	m, err := s.mount(File{Volume: id})
	if err != nil {
		return nil, err
	}
	return m.steps.all(), nil
}

// FilesInUse returns those of some files that this front-end's clients use in a way that the
// volume does not show: they are open, delegated, being changed in steps, or were read a moment ago.
func (s *System) FilesInUse(id VolumeID, inos []Ino) ([]Ino, error) {
	m, err := s.mount(File{Volume: id})
	if err != nil {
		return nil, err
	}
	changing := m.steps.all()
	// A file that is being closed enters the touchSet before it leaves the openTable.
	return slices.DeleteFunc(slices.Clone(inos), func(ino Ino) bool {
		return !m.opens.has(ino) && !m.touches.has(ino) && !slices.Contains(changing, ino)
	}), nil
}
