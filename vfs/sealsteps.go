package vfs

import (
	"slices"
	"sync"
)

// A stepTable lists the files that an operation of several commands is changing.
type stepTable struct {
	mu   sync.Mutex
	inos []Ino // one element per operation
}

func (t *stepTable) add(ino Ino) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.inos = append(t.inos, ino)
}

func (t *stepTable) remove(ino Ino) {
	t.mu.Lock()
	defer t.mu.Unlock()
	i := slices.Index(t.inos, ino)
	t.inos = slices.Delete(t.inos, i, i+1)
}

func (t *stepTable) all() []Ino {
	t.mu.Lock()
	defer t.mu.Unlock()
	return slices.Clone(t.inos)
}

// beginSteps keeps a file from becoming sealed until endSteps, so that a seal cannot stop
// an operation between two commands. It fails with EROFS if a seal has marked the file.
func (m *mount) beginSteps(r *Request, ino Ino) error {
	s, err := m.writer.Session(r.ctx)
	if err != nil {
		return err
	}
	m.steps.add(ino) // first: either the sealer sees the entry, or this call sees the mark
	if err = m.checkUnsealed(r, s, ino); err != nil {
		m.endSteps(ino)
	}
	return err
}

func (m *mount) endSteps(ino Ino) { m.steps.remove(ino) }

// stepsPending reports whether an operation is still changing a file that seal has marked.
func (m *mount) stepsPending(seal uint64) bool {
	return slices.ContainsFunc(m.steps.all(), func(ino Ino) bool {
		a, _ := m.View.Inode(ino)
		return a.Seal == seal
	})
}
