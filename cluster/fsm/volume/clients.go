package volume

import (
	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm/codec"
)

// NextClient returns the lowest client id from first on that has a lock or a state.
func (v View) NextClient(first uint64) (client uint64, ok bool) {
	client, ok = v.nextIndexed(appendLockBound, first)
	if opener, found := v.nextIndexed(appendStateBound, first); found && (!ok || opener < client) {
		return opener, true
	}
	return client, ok
}

// Holdings says which kinds of state a client has that it could not get back once they are released.
type Holdings struct {
	Locks bool // byte-range locks, share reservations or write delegations
	// FinalOpens are opens that could not be repeated: those of a file without a name, and those
	// for writing of a file whose mode denies that to its owner.
	FinalOpens bool
}

// HoldingsOf returns the Holdings of a client.
func (v View) HoldingsOf(client uint64) (h Holdings) {
	next, ok := v.nextIndexed(appendLockBound, client)
	h.Locks = ok && next == client
	v.ClientStates(client, func(ino cluster.Ino, s *State) bool {
		switch {
		case s.Kind == StateDelegation, s.Deny != 0:
			h.Locks = true
		case s.Kind == StateOpen && !h.FinalOpens:
			a, ok := v.Inode(ino)
			h.FinalOpens = ok && (a.Nlink == 0 || s.Access&ShareWrite != 0 && a.Mode&0o200 == 0)
		}
		return true
	})
	return h
}

// nextIndexed returns the lowest client id from first on in the index of locks or of states.
func (v View) nextIndexed(bound func([]byte, cluster.Ino) []byte, first uint64) (client uint64, ok bool) {
	v.Ascend(codec.AppendUint64(bound(nil, 0), first), bound(nil, 1), func(key, _ []byte) bool {
		d := codec.NewDec(key)
		d.Uint8()
		d.Uint64()
		client, ok = d.Uint64(), d.Err() == nil
		return false
	})
	return client, ok
}
