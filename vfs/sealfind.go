package vfs

import (
	"fmt"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm/volume"
)

// A SealFinder is a SealFS that finds sealed files by inode number, for identifiers that
// are too short to contain a file handle.
type SealFinder interface {
	SealFS
	// FindSealed returns a sealed file and its seal. Unlike Sealed, it distinguishes a file
	// that is not sealed (ESTALE) from doubt (any other error), and it also finds a file that is being
	// unsealed, which has not changed yet. It checks no permission.
	FindSealed(r *Request, volume VolumeID, ino Ino) (File, SealID, error)
}

// FindSealed implements SealFinder.
func (s *System) FindSealed(r *Request, vol VolumeID, ino Ino) (File, SealID, error) {
	m, err := s.mount(File{Volume: vol, Ino: ino})
	if err != nil {
		return File{}, SealID{}, err
	}
	if a, ok := m.View.Inode(ino); ok {
		if id, ok := s.Sealed(m.file(&a)); ok {
			return m.file(&a), id, nil
		}
	}
	if err := m.replica.strict(r); err != nil {
		return File{}, SealID{}, err
	}
	m.sealed.refresh()
	a, ok := m.View.Inode(ino)
	if seal, _ := m.View.Seal(a.Seal); seal.State == volume.Unsealing {
		return m.file(&a), SealID{Volume: m.ID, Index: a.Seal}, nil
	}
	if !ok || !m.sealed.covers(&a) {
		return File{}, SealID{}, cluster.ESTALE
	}
	m.sealsChanged() // renews the lease
	return File{}, SealID{}, fmt.Errorf("vfs: the lease on sealed trees has expired: %w", cluster.EAGAIN)
}
