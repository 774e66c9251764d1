package volume

import (
	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm"
)

// EventDelegated says that a file has been delegated, to write: a front-end that has it
// open for others has that recalled, since opens for reading are known nowhere else.
type EventDelegated struct {
	Ino cluster.Ino
}

// EventRecall says that a file's delegations are in somebody's way: the front-end whose
// client has one asks for it.
type EventRecall struct {
	Ino cluster.Ino
}

// applyRecallDelegations runs RecallDelegations.
func applyRecallDelegations(tx *fsm.Tx, _ *fsm.Envelope, c *RecallDelegations, dst []byte) ([]byte, cluster.Errno) {
	tx.Emit(EventRecall(*c))
	return dst, cluster.OK
}

// delegated reports whether another client than `client` has ino delegated.
func delegated(r fsm.Reader, ino cluster.Ino, client uint64) (is bool) {
	if !on(ruleDelegated) || loadDenying(r) == 0 {
		return false
	}
	ascendStates(r, ino, func(o *State) bool {
		is = o.Kind == StateDelegation && o.Client != client
		return !is
	})
	return is
}

// delegates reports whether s is a delegation that keeps o out: of the opens that only
// read, those of unlinked files are recorded, too.
func (s *State) delegates(o *State) bool {
	return s.Kind == StateDelegation && s.Client != o.Client &&
		(o.Kind == StateDelegation || o.Access&ShareWrite != 0 || o.Deny != 0)
}

// lockedBesides reports whether another client than `client` has a lock on ino.
func lockedBesides(r fsm.Reader, ino cluster.Ino, client uint64) (is bool) {
	ascendLocks(r, ino, func(l *LockInfo) bool {
		is = l.Client != client
		return !is
	})
	return is
}

// mayDelegate says whether nothing that is recorded of others speaks against a
// delegation.
func mayDelegate(tx *fsm.Tx, ino cluster.Ino, s *State) cluster.Errno {
	if !on(ruleDelegated) {
		return cluster.OK
	}
	errno := cluster.OK
	ascendStates(tx, ino, func(o *State) bool {
		if o.Client != s.Client || o.Kind == StateDelegation && o.Other != s.Other {
			errno = cluster.ESHARE
		}
		return errno == cluster.OK
	})
	if errno == cluster.OK && lockedBesides(tx, ino, s.Client) {
		errno = cluster.ESHARE
	}
	return errno
}
