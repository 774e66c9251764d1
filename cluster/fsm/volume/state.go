package volume

import (
	"bytes"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm"
	"github.com/hawserfs/hawser/cluster/fsm/codec"
	"github.com/hawserfs/hawser/internal/mutation"
)

// EventUnlocked reports that locks or states of a file were released, so that waiters can retry.
type EventUnlocked struct {
	Ino cluster.Ino
}

// conflicts reports whether two states of one file exclude each other. An open-owner does not
// conflict with itself (RFC 8881 §9.7), and after a failover it can have one open under two
// stateids.
func (s *State) conflicts(o *State) bool {
	return s.Kind == StateOpen && o.Kind == StateOpen && s.Other != o.Other &&
		(s.Access&o.Deny != 0 || s.Deny&o.Access != 0) &&
		(s.Client != o.Client || !bytes.Equal(s.Owner, o.Owner))
}

// shared checks the share reservation of s against the file's other states. It scans them only
// if s or some state of the volume denies access.
func shared(tx *fsm.Tx, ino cluster.Ino, s *State) cluster.Errno {
	if s.Kind == StateDelegation {
		return mayDelegate(tx, ino, s)
	}
	if mutation.ShareConflict.Broken() || s.Kind != StateOpen || s.Deny == 0 && loadDenying(tx) == 0 {
		return cluster.OK
	}
	if delegated(tx, ino, s.Client) {
		return cluster.EDELEG
	}
	if (View{Reader: tx}).AnyDenying(ino, s.Access, s.conflicts) {
		return cluster.ESHARE
	}
	if s.Deny != 0 && anyState(tx, ino, tagIf(s.Deny == ShareWrite, tagDisturbs), s.conflicts) {
		return cluster.ESHARE
	}
	return cluster.OK
}

// applyPutState runs PutState.
func applyPutState(tx *fsm.Tx, _ *fsm.Envelope, c *PutState, dst []byte) ([]byte, cluster.Errno) {
	if !c.State.valid() {
		return dst, cluster.EINVAL
	}
	if _, errno := loadFile(tx, c.Ino); errno != cluster.OK {
		return dst, errno
	}
	return dst, recordState(tx, c.Ino, &c.State)
}

// hasMoreStates reports whether a file has more than limit states, if maxStates applies.
func hasMoreStates(tx *fsm.Tx, ino cluster.Ino, limit int) bool {
	var prefix [1 + 8]byte
	if n, ok := tx.Count(appendStateBound(prefix[:0], ino)); ok {
		return n > limit && level6Rules(tx)
	}
	more := anyState(tx, ino, 0, func(*State) bool {
		limit--
		return limit < 0
	})
	return more && level6Rules(tx)
}

// recordState checks and records a state of an existing file.
func recordState(tx *fsm.Tx, ino cluster.Ino, s *State) cluster.Errno {
	if !s.valid() {
		return cluster.EINVAL
	}
	if s.excludesSeal() && (View{Reader: tx}).Immutable(ino) {
		return cluster.EROFS
	}
	old, had := getState(tx, ino, &s.Other)
	limit := maxStates.value() - 1
	if had {
		limit++
	}
	if hasMoreStates(tx, ino, limit) {
		return cluster.ENOSPC
	}
	if errno := shared(tx, ino, s); errno != cluster.OK {
		return errno
	}
	s.emitOpened(tx, ino)
	if s.Kind == StateDelegation {
		tx.Publish(EventDelegated{Ino: ino})
	}
	if had {
		replaceState(tx, ino, &old, s)
		return cluster.OK
	}
	putState(tx, ino, s)
	return cluster.OK
}

// replaceState replaces old with s, which has the same Other.
func replaceState(tx *fsm.Tx, ino cluster.Ino, old, s *State) {
	deleteState(tx, ino, old)
	putState(tx, ino, s)
	if old.Access&^s.Access != 0 || old.Deny&^s.Deny != 0 {
		tx.Publish(EventUnlocked{Ino: ino})
	}
}

// applyPutStates runs PutStates. The opens are already granted, so it does not check for
// conflicts. It skips a file that is being reaped.
func applyPutStates(tx *fsm.Tx, env *fsm.Envelope, c *PutStates, dst []byte) ([]byte, cluster.Errno) {
	for i := range c.Files {
		for j := range c.Files[i].States {
			if !c.Files[i].States[j].valid() {
				return dst, cluster.EINVAL
			}
		}
	}
	for i := range c.Files {
		f := &c.Files[i]
		if _, errno := loadFile(tx, f.Ino); errno != cluster.OK {
			continue
		}
		for j := range f.States {
			if old, had := getState(tx, f.Ino, &f.States[j].Other); had {
				deleteState(tx, f.Ino, &old)
			}
			putState(tx, f.Ino, &f.States[j])
		}
		releaseHold(tx, f.Ino, env.Writer)
	}
	return dst, cluster.OK
}

// applyDropStates runs DropStates.
func applyDropStates(tx *fsm.Tx, _ *fsm.Envelope, c *DropStates, dst []byte) ([]byte, cluster.Errno) {
	for i := range c.Refs {
		ino := c.Refs[i].Ino
		if s, ok := getState(tx, ino, &c.Refs[i].Other); ok {
			dropState(tx, ino, &s)
		}
	}
	return dst, cluster.OK
}

// dropState deletes an existing state. If that was the last hold on an unlinked file, the file
// becomes ready to be reaped.
func dropState(tx *fsm.Tx, ino cluster.Ino, s *State) {
	deleteState(tx, ino, s)
	releaseLayouts(tx, ino, s.Client)
	tx.Publish(EventUnlocked{Ino: ino})
	settleHeld(tx, ino)
}

// maxRelease is how many locks and states one ReleaseClient drops.
const maxRelease = 4096

// applyReleaseClient runs ReleaseClient.
func applyReleaseClient(tx *fsm.Tx, _ *fsm.Envelope, c *ReleaseClient, dst []byte) ([]byte, cluster.Errno) {
	left := maxRelease
	var notified cluster.Ino
	release := func(prefix []byte, fn func(key []byte) cluster.Ino) (more bool) {
		if c.Ino != 0 {
			prefix = codec.AppendUint64(prefix, uint64(c.Ino))
		}
		tx.Ascend(prefix, codec.AppendUpper(nil, prefix), func(key, _ []byte) bool {
			if left == 0 {
				more = true
				return false
			}
			left--
			if ino := fn(key); ino != notified {
				notified = ino
				tx.Publish(EventUnlocked{Ino: ino})
			}
			return true
		})
		return more
	}
	more := release(appendClientLocks(nil, c.Client), func(key []byte) cluster.Ino {
		l, ok := parseHolderKey(key)
		if !ok {
			damaged("the lock index of client", c.Client)
		}
		deleteLock(tx, &l)
		return l.Ino
	})
	notified = 0
	more = more || release(appendClientStates(nil, c.Client), func(key []byte) cluster.Ino {
		_, ino, other, ok := parseClientStateKey(key)
		if !ok {
			damaged("the state index of client", c.Client)
		}
		s, ok := getState(tx, ino, &other)
		if !ok {
			damaged("a state of inode", uint64(ino))
		}
		deleteState(tx, ino, &s)
		releaseLayouts(tx, ino, s.Client)
		settleHeld(tx, ino)
		return ino
	})
	return ReleaseClientResult{More: more}.AppendTo(dst), cluster.OK
}
