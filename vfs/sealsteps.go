package vfs

import (
	"slices"
	"sync"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/vfs/writer"
)

// A stepTable lists the files that an operation of several commands is changing.
type stepTable struct {
	*env
	replica  *replica
	proposer *proposer

	mu   sync.Mutex
	inos []Ino // one element per operation
}

func (t *stepTable) add(ino Ino) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.inos = append(t.inos, ino)
}

func (t *stepTable) all() []Ino {
	t.mu.Lock()
	defer t.mu.Unlock()
	return slices.Clone(t.inos)
}

// begin keeps a file from becoming sealed until end, so that a seal cannot stop
// an operation between two commands. It fails with EROFS if a seal has marked the file.
func (t *stepTable) begin(r *Request, ino Ino) error {
	s, err := t.proposer.writer.Session(r.ctx)
	if err != nil {
		return err
	}
	t.add(ino) // first: either the sealer sees the entry, or this call sees the mark
	if err = t.replica.checkUnsealed(r, s, ino); err != nil {
		t.end(ino)
	}
	return err
}

// end undoes begin.
func (t *stepTable) end(ino Ino) {
	t.mu.Lock()
	defer t.mu.Unlock()
	i := slices.Index(t.inos, ino)
	t.inos = slices.Delete(t.inos, i, i+1)
}

// pending reports whether an operation is still changing a file that seal has marked.
func (t *stepTable) pending(seal uint64) bool {
	return slices.ContainsFunc(t.all(), func(ino Ino) bool {
		a, _ := t.View.Inode(ino)
		return a.Seal == seal
	})
}

// checkUnsealed returns EROFS if a seal has marked a file. Otherwise any seal of the file
// still needs the confirmation of s.
func (rep *replica) checkUnsealed(r *Request, s *writer.Session, ino Ino) error {
	// A seal that completed before s was opened did not wait for s.
	if rep.Group.Applied() < s.Opened() {
		if err := rep.Group.WaitApplied(r.ctx, s.Opened()); err != nil {
			return again("waiting for the local replica to catch up", err)
		}
	}
	if !rep.mirror.immutable(ino) {
		return nil
	}
	if err := rep.strict(r); err != nil { // it may have been unsealed
		return err
	}
	if rep.mirror.immutable(ino) {
		return cluster.EROFS
	}
	return nil
}
