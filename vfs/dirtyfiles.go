package vfs

// DirtyFiles returns the files of a volume for which this front-end has uncommitted data,
// or an unfinished operation of several commands.
func (s *System) DirtyFiles(id VolumeID) ([]Ino, error) {
	m, err := s.mount(File{Volume: id})
	if err != nil {
		return nil, err
	}
	inos := m.steps.all()
	for _, h := range m.dirty.all() {
		inos = append(inos, h.ino)
		m.dirty.put(h)
	}
	return inos, nil
}
