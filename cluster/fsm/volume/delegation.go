package volume

import (
	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm"
	"github.com/hawserfs/hawser/internal/acl"
	"github.com/hawserfs/hawser/internal/mutation"
)

// EventDelegated reports a new write delegation. A front-end whose other clients have the file
// open must recall it, because no other node knows of their read-only opens.
type EventDelegated struct {
	Ino cluster.Ino
}

// EventRecall asks the front-end whose client holds a delegation of the file to recall it.
type EventRecall struct {
	Ino cluster.Ino
}

// applyRecallDelegations runs RecallDelegations.
func applyRecallDelegations(tx *fsm.Tx, _ *fsm.Envelope, c *RecallDelegations, dst []byte) ([]byte, cluster.Errno) {
	tx.Publish(EventRecall(*c))
	return dst, cluster.OK
}

// applyDelegatedTimes runs a SetAttr with SetDelegated.
func applyDelegatedTimes(tx *fsm.Tx, c *SetAttr, dst []byte) ([]byte, cluster.Errno) {
	n, ok := loadInode(tx, c.Ino)
	switch {
	case !ok:
		return dst, cluster.ESTALE
	case !acl.ValidDelegatedTimes(&c.Attr, n.Type):
		return dst, cluster.EINVAL
	}
	a := acl.WithDelegatedTimes(n.Attr, &c.Cred, &c.Attr, tx.Time())
	n.touch(tx) // this refuses a file that must not change
	if a.Mtime != n.Mtime {
		a.Change, a.Kept = n.Change, n.Kept
	}
	n.Attr = a
	storeInode(tx, &n)
	return AttrResult{Attr: n.Attr}.AppendTo(dst), cluster.OK
}

// delegated reports whether a client other than the given one holds a write delegation of ino.
func delegated(r fsm.Reader, ino cluster.Ino, client uint64) bool {
	if mutation.Delegated.Broken() || loadDenying(r) == 0 {
		return false
	}
	return anyState(r, ino, tagDeniesRead, func(o *State) bool { return o.Kind == StateDelegation && o.Client != client })
}

// WriteDelegated reports whether any client holds a write delegation of ino.
func (v View) WriteDelegated(ino cluster.Ino) bool {
	return anyState(v.Reader, ino, tagDeniesRead, func(s *State) bool { return s.Kind == StateDelegation })
}

// delegates reports whether s is a delegation that excludes o. It permits read-only opens,
// because those of an unlinked file are recorded too.
func (s *State) delegates(o *State) bool {
	return s.Kind == StateDelegation && s.Client != o.Client &&
		(o.Kind == StateDelegation || o.Access&ShareWrite != 0 || o.Deny != 0)
}

// lockedBesides reports whether a client other than the given one has a lock on ino.
func lockedBesides(r fsm.Reader, ino cluster.Ino, client uint64) (is bool) {
	ascendLocks(r, ino, func(l *LockInfo) bool {
		is = l.Client != client
		return !is
	})
	return is
}

// mayDelegate returns ESHARE if the file has a state or lock of another client, or another
// delegation.
func mayDelegate(tx *fsm.Tx, ino cluster.Ino, s *State) cluster.Errno {
	if mutation.Delegated.Broken() {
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
