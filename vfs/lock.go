package vfs

import (
	"cmp"
	"context"
	"errors"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm/volume"
)

func showLock(l *volume.LockInfo) Lock {
	return Lock{
		Owner: LockOwner(l.Owner), Client: l.Client, Wire: append([]byte(nil), l.Wire...),
		Start: l.Start, End: l.End, Exclusive: l.Exclusive,
	}
}

// Lock implements FS.
func (s *System) Lock(r *Request, f File, l Lock) (*Lock, error) {
	if !f.Live() {
		return nil, s.admitReader(r, f, l.Exclusive)
	}
	if f == Root {
		return nil, cluster.EISDIR
	}
	c, err := s.begin(r, f)
	if err != nil {
		return nil, err
	}
	body, done, err := c.executed(volume.KindLock)
	if done {
		return lockResult(body, err)
	}
	if _, err := c.m.inodes.regular(r, f); err != nil {
		return nil, err
	}
	if l.Start > l.End {
		return nil, cluster.EINVAL
	}
	return lockResult(c.propose(volume.Lock{
		Ino: f.Ino, Owner: volume.LockOwner(l.Owner), Client: l.Client, Wire: l.Wire,
		Start: l.Start, End: l.End, Exclusive: l.Exclusive, State: storedState(l.State),
	}))
}

// lockResult decodes the conflicting lock from an ELOCKED result.
func lockResult(body []byte, err error) (*Lock, error) {
	if !errors.Is(err, cluster.ELOCKED) {
		return nil, err
	}
	res, derr := volume.DecodeLockResult(body)
	if derr != nil {
		return nil, derr
	}
	c := showLock(&res.Conflict)
	return &c, err
}

// Unlock implements FS.
func (s *System) Unlock(r *Request, f File, l Lock) error {
	if !f.Live() {
		return nil
	}
	unlock := volume.Unlock{Ino: f.Ino, Owner: volume.LockOwner(l.Owner), Start: l.Start, End: l.End}
	if d := s.deleted(f); d != nil {
		return s.release(r.ctx, d, unlock)
	}
	c, err := s.begin(r, f)
	if err != nil {
		return err
	}
	if _, done, err := c.executed(volume.KindUnlock); done {
		return err
	}
	if l.Start > l.End {
		return cluster.EINVAL
	}
	_, err = c.propose(unlock)
	return err
}

// TestLock implements FS.
func (s *System) TestLock(r *Request, f File, l Lock) (*Lock, error) {
	if !f.Live() {
		return nil, s.admitReader(r, f, false)
	}
	m, _, err := s.regularMount(r, f)
	if err != nil {
		return nil, err
	}
	if l.Start > l.End {
		return nil, cluster.EINVAL
	}
	if err := m.replica.strict(r); err != nil {
		return nil, err
	}
	h, ok := m.View.Conflict(f.Ino, volume.LockOwner(l.Owner), l.Start, l.End, l.Exclusive)
	if !ok {
		return nil, nil
	}
	c := showLock(&h)
	return &c, nil
}

// Locks implements FS.
func (s *System) Locks(r *Request, f File, client uint64) ([]Lock, error) {
	return s.locks(r, f, func(v volume.View, fn func(*volume.LockInfo) bool) { v.ClientLocks(f.Ino, client, fn) })
}

// locks returns the locks of f that scan finds.
func (s *System) locks(r *Request, f File, scan func(volume.View, func(*volume.LockInfo) bool)) ([]Lock, error) {
	var list []Lock
	add := func(l *volume.LockInfo) bool {
		list = append(list, showLock(l))
		return true
	}
	if d := s.deleted(f); d != nil {
		scan(d.View, add)
		return list, nil
	}
	m, err := s.stateMount(r, f)
	if m == nil {
		return nil, err
	}
	scan(m.View, add)
	return list, nil
}

// ReleaseClient implements FS. After ErrNoQuorum it has still visited the other volumes.
func (s *System) ReleaseClient(ctx context.Context, client uint64) error {
	err := s.releaseInMounts(ctx, client)
	for _, u := range *s.unmounted.Load() {
		for u.deleted != nil && cluster.IsNLMClient(client) && u.deleted.View.HasClient(client) {
			if releaseErr := s.release(ctx, u.deleted, volume.ReleaseClient{Client: client}); releaseErr != nil {
				err = cmp.Or(err, releaseErr)
				break
			}
		}
	}
	return err
}

func (s *System) releaseInMounts(ctx context.Context, client uint64) error {
	return s.everywhere(func(m *mount) error {
		r := newRepeatable(ctx)
		if err := m.replica.strict(r); err != nil {
			return err
		}
		s.cfg.FrontEnd.Releasing(m.ID, client)
		for m.View.HasClient(client) {
			body, err := m.proposer.propose(r, volume.ReleaseClient{Client: client})
			if err != nil {
				return err
			}
			if res, err := volume.DecodeReleaseClientResult(body); err != nil || !res.More {
				return err
			}
		}
		return nil
	})
}

// everywhere calls fn for each volume, and returns the first error. Any other error takes precedence over ErrNoQuorum.
func (s *System) everywhere(fn func(*mount) error) error {
	var first error
	for _, m := range s.list() {
		if err := fn(m); err != nil && (first == nil || errors.Is(first, ErrNoQuorum)) {
			first = err
		}
	}
	return first
}
