package vfs

import (
	"context"
	"errors"
	"slices"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm"
	"github.com/hawserfs/hawser/cluster/fsm/volume"
	"github.com/hawserfs/hawser/internal/optrace"
)

// storedState converts a state to its form in commands. It returns nil for nil.
func storedState(s *State) *volume.State {
	if s == nil {
		return nil
	}
	return &volume.State{
		Other: s.Other, Kind: uint8(s.Kind), Client: s.Client, Access: s.Access, Deny: s.Deny,
		Owner: s.Owner, Digest: volume.LockOwner(s.Digest), Seq: s.Seq, Request: s.Request,
	}
}

func showState(s *volume.State) State {
	return State{
		Other: s.Other, Kind: StateKind(s.Kind), Client: s.Client, Access: s.Access, Deny: s.Deny,
		Owner: append([]byte(nil), s.Owner...), Digest: LockOwner(s.Digest), Seq: s.Seq, Request: s.Request,
	}
}

// PutState implements FS.
func (s *System) PutState(r *Request, f File, st State) error {
	if !f.Live() {
		return s.admitReader(r, f, st.Access&ShareWrite != 0)
	}
	if f == Root {
		return cluster.EISDIR
	}
	c, err := s.begin(r, f)
	if err != nil {
		return err
	}
	if _, done, err := c.executed(volume.KindPutState); done {
		return err
	}
	if _, err := c.m.inodes.regular(r, f); err != nil {
		return err
	}
	if err := c.m.closes.beforeRecord(r.ctx, &st); err != nil {
		return err
	}
	c.m.drops.remove(f.Ino, st.Other)
	c.m.drops.beforeShare(r, &st)
	_, err = c.propose(volume.PutState{Ino: f.Ino, State: *storedState(&st)})
	return err
}

// DropState implements FS.
func (s *System) DropState(r *Request, f File, other StateID, wait bool) error {
	if !f.Live() {
		return nil
	}
	ref := volume.StateRef{Ino: f.Ino, Other: other}
	if d := s.deleted(f); d != nil {
		return s.release(r.ctx, d, volume.DropStates{Refs: []volume.StateRef{ref}})
	}
	c, err := s.begin(r, f)
	if err != nil {
		return err
	}
	// Drop the state of an unlinked file synchronously. If this node died first, the file would
	// count as open, and not be freed, for as long as the client lives.
	a, ok := c.m.View.Inode(f.Ino)
	wait = wait || ok && a.Nlink == 0
	if !wait && c.m.drops.add(ref) {
		return nil
	}
	defer r.trace.Enter(r.trace.Enter(optrace.Raft))
	if err := c.m.opens.recorded(r.ctx); err != nil {
		return err
	}
	_, err = c.once(volume.DropStates{Refs: []volume.StateRef{ref}})
	return err
}

// States implements FS.
func (s *System) States(r *Request, f File) ([]State, error) {
	m, err := s.stateMount(r, f)
	if m == nil {
		return nil, err
	}
	var list []State
	m.View.States(f.Ino, func(st *volume.State) bool {
		if !m.drops.has(f.Ino, st.Other) {
			list = append(list, showState(st))
		}
		return true
	})
	return list, nil
}

// A StateFinder answers questions about a file's states without reading all of them.
// Its errors are those of FS.States.
type StateFinder interface {
	// StatesOf returns the states that one client has of f.
	StatesOf(r *Request, f File, client uint64) ([]State, error)
	// Disturbed reports whether f has a copy, a write delegation, or an open for which State.Disturbs holds.
	Disturbed(r *Request, f File) (bool, error)
}

// StatesOf implements StateFinder.
func (s *System) StatesOf(r *Request, f File, client uint64) ([]State, error) {
	m, err := s.stateMount(r, f)
	if m == nil {
		return nil, err
	}
	var list []State
	m.View.StatesOf(f.Ino, client, func(st *volume.State) {
		if !m.drops.has(f.Ino, st.Other) {
			list = append(list, showState(st))
		}
	})
	return list, nil
}

// Disturbed implements StateFinder.
func (s *System) Disturbed(r *Request, f File) (bool, error) {
	m, err := s.stateMount(r, f)
	if m == nil {
		return false, err
	}
	return m.View.AnyDisturbing(f.Ino, func(st *volume.State) bool { return !m.drops.has(f.Ino, st.Other) }), nil
}

// stateMount returns the mount of a regular file, once its replica is current. It returns neither a
// mount nor an error for a file in a snapshot, which has no states or locks.
func (s *System) stateMount(r *Request, f File) (*mount, error) {
	m, _, err := s.regularMount(r, f)
	if err != nil || !f.Live() {
		return nil, err
	}
	if err := m.replica.strict(r); err != nil {
		return nil, err
	}
	return m, nil
}

// ClientStates implements FS.
func (s *System) ClientStates(r *Request, client uint64, fn func(File, State) bool) error {
	for _, m := range s.list() {
		more, err := m.clientStates(r, client, fn)
		if err != nil || !more {
			return err
		}
	}
	return nil
}

// clientStates calls fn for the states of a client, and reports whether it has always returned true.
func (m *mount) clientStates(r *Request, client uint64, fn func(File, State) bool) (more bool, _ error) {
	if err := m.replica.strict(r); err != nil {
		return false, err
	}
	more = true
	m.View.ClientStates(client, func(ino Ino, st *volume.State) bool {
		if m.drops.has(ino, st.Other) {
			return true
		}
		if a, ok := m.View.Inode(ino); ok {
			more = fn(m.file(&a), showState(st))
		}
		return more
	})
	return more, nil
}

// Denied implements FS.
func (s *System) Denied(r *Request, f File, self StateID, access uint32) error {
	if !f.Live() {
		return nil
	}
	m, err := s.mount(f)
	if err != nil {
		return err
	}
	if err := m.replica.settleOwn(r); err != nil {
		return err
	}
	// Another front-end may have added or removed a deny mode. The caller also reads the
	// attributes, so this costs no extra read index.
	if _, err := m.inodes.get(r, f); err != nil && !errors.Is(err, cluster.ESTALE) {
		return err
	}
	if !m.View.Denying() {
		return nil
	}
	denied := m.View.AnyDenying(f.Ino, shareOf(access), func(st *volume.State) bool {
		o := State{Other: st.Other, Kind: StateKind(st.Kind), Client: st.Client}
		return o.Restricts(self)
	})
	if denied {
		return cluster.ELOCKED
	}
	return nil
}

// DropSessions implements FS.
func (s *System) DropSessions(ctx context.Context, sessions [][16]byte) error {
	return s.everywhere(func(m *mount) error {
		r := newRepeatable(ctx)
		if err := m.replica.strict(r); err != nil {
			return err
		}
		var has [][16]byte
		for _, id := range sessions {
			if fsm.HasSession(m.View.Reader, id) {
				has = append(has, id)
			}
		}
		for part := range slices.Chunk(has, fsm.MaxDropSessions) {
			for more := true; more; {
				body, err := m.proposer.propose(r, &fsm.DropSessions{Sessions: part})
				if err != nil {
					return err
				}
				if more, err = fsm.DecodeDropSessions(body); err != nil {
					return err
				}
			}
		}
		return nil
	})
}
