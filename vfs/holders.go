package vfs

import (
	"errors"
	"maps"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm/volume"
)

// HolderFS is the part of FS that finds the locks of clients that have no client record.
type HolderFS interface {
	// OwnerLocks returns an owner's locks on f, ordered by offset.
	OwnerLocks(r *Request, f File, owner LockOwner) ([]Lock, error)
	// Holders returns the clients with ids in [first, last] that have a lock or a state
	// in any volume, each with the Wire of one of its locks or the Owner of one of its
	// states. last must be less than the largest uint64.
	Holders(r *Request, first, last uint64) (map[uint64][]byte, error)
	// CountHoldings returns the number of locks and states of those clients.
	CountHoldings(r *Request, first, last uint64) (int, error)
}

// OwnerLocks implements HolderFS.
func (s *System) OwnerLocks(r *Request, f File, owner LockOwner) ([]Lock, error) {
	return s.locks(r, f, func(v volume.View, fn func(*volume.LockInfo) bool) { v.OwnerLocks(f.Ino, volume.LockOwner(owner), fn) })
}

// Holders implements HolderFS.
func (s *System) Holders(r *Request, first, last uint64) (map[uint64][]byte, error) {
	all := map[uint64][]byte{}
	for _, u := range *s.unmounted.Load() {
		if u.deleted != nil {
			maps.Copy(all, u.deleted.View.Holders(first, last))
		}
	}
	return all, s.everywhere(func(m *mount) error {
		err := m.replica.strict(r)
		if err == nil {
			maps.Copy(all, m.View.Holders(first, last))
		}
		return err
	})
}

// CountHoldings implements HolderFS. It may miss other front-ends' latest changes, and this
// front-end's in a volume without a quorum.
func (s *System) CountHoldings(r *Request, first, last uint64) (n int, _ error) {
	for _, m := range s.list() {
		err := m.replica.settleOwn(newRepeatable(r.ctx))
		if err != nil && !errors.Is(err, ErrNoQuorum) {
			return 0, err
		}
		n += m.View.CountHoldings(first, last)
	}
	return n, nil
}

// Restricts reports whether the deny mode of s applies to access under the open self. An
// NLM share does not restrict I/O without an open, because its holder has no other kind.
func (s *State) Restricts(self StateID) bool {
	return s.Kind == StateOpen && s.Other != self && (self != StateID{} || !cluster.IsNLMClient(s.Client))
}
