package vfs

import "github.com/hawserfs/hawser/cluster/fsm/volume"

// Delegated implements FS.
func (s *System) Delegated(r *Request, f File, client uint64) (bool, error) {
	if f == Root || !f.Live() {
		return false, nil
	}
	m, err := s.mount(f)
	if err != nil {
		return false, err
	}
	if err := m.replica.settleOwn(r); err != nil {
		return false, err
	}
	if !m.View.Denying() {
		return false, nil
	}
	is := m.View.AnyDenying(f.Ino, volume.ShareRead, func(st *volume.State) bool { // it may have been returned just now
		return st.Kind == volume.StateDelegation && st.Client != client && !m.drops.has(f.Ino, st.Other)
	})
	return is, nil
}

// Delegating implements FS.
func (s *System) Delegating(f File) bool {
	if f == Root || !f.Live() {
		return false
	}
	m, err := s.mount(f)
	return err == nil && m.View.Denying()
}

// RecallDelegations implements FS.
func (s *System) RecallDelegations(r *Request, f File) error {
	m, err := s.mount(f)
	if err != nil || !f.Live() {
		return err
	}
	_, err = m.proposer.propose(r, volume.RecallDelegations{Ino: f.Ino})
	return err
}
