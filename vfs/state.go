package vfs

import "github.com/hawserfs/hawser/cluster/fsm/volume"

// A StateID is the part of a stateid that names the state (stateid4.other).
type StateID = volume.StateID

// A StateKind is the type of a State.
type StateKind uint8

// The kinds of states.
const (
	StateOpen StateKind = iota
	StateLock
	StateCopy // an asynchronous copy (RFC 7862 §4.8), which Owner describes
	// StateDelegation is a write delegation (RFC 8881 §10.4.1). It excludes other clients' write
	// opens and locks. Deny has both bits set, and Owner identifies the holder.
	StateDelegation
)

// A State is a stateid that outlives its front-end. Share reservations are
// decided between the states of kind StateOpen (RFC 8881 §9.7).
type State struct {
	Other        StateID
	Kind         StateKind
	Client       uint64    // the owning client, for ReleaseClient and ClientStates
	Access, Deny uint8     // OPEN4_SHARE_ACCESS_* and _DENY_*: 1 read, 2 write
	Owner        []byte    // the open- or lock-owner, at most 1024 bytes
	Digest       LockOwner // for StateLock, the Owner of its Locks
	// For StateOpen, Seq is the seqid of the stateid, or 0 if that is not recorded, and Request
	// identifies the request that issued it.
	Seq, Request uint32
}

// A Watcher is notified of events on files, whichever front-end caused them. Its methods are
// called one at a time for a volume, and must not call FS methods that change anything.
type Watcher interface {
	// Unlinked reports that f, which is open here, has lost its last name. It returns this
	// front-end's unreplicated opens of f, which are then recorded to keep f alive. If it
	// returns none, it is called again until f is closed.
	Unlinked(f File) []State
	// Unlocked reports that locks or states of f were released, so waiters may retry. Several
	// releases may cause only one call.
	Unlocked(f File)
}

// An UnmountWatcher is a Watcher that is notified of deleted volumes.
type UnmountWatcher interface {
	Watcher
	// Unmounted reports that every request for the volume fails from now on, and that its opens,
	// locks and delegations are gone.
	Unmounted(id VolumeID)
}

// A DelegationWatcher is a Watcher that is notified about write delegations of files that are
// open here. Calls come soon after this node applies an event, and several events may cause only
// one call.
type DelegationWatcher interface {
	Watcher
	// Delegated reports that some front-end has delegated f. This front-end may have
	// unreplicated state that conflicts with the delegation.
	Delegated(f File)
	// Recalled reports that RecallDelegations was called for f.
	Recalled(f File)
}

// A ChangeWatcher is a Watcher that is also notified of changes.
type ChangeWatcher interface {
	Watcher
	// Changed reports that f, which is open here, was changed, opened for writing, or opened
	// with reads denied, through any front-end. It is called soon after this node applies the
	// event. Several events may cause only one call, and a call may be spurious.
	Changed(f File)
}

// A LeavingWatcher is a Watcher whose clients are being handed off to another front-end.
type LeavingWatcher interface {
	Watcher
	// Leaving reports whether one of those clients has f open here. While that is true, this
	// front-end does not report on f, so f stays alive until the next front-end records the
	// opens.
	Leaving(f File) bool
}

// The bits of State.Access and Deny.
const (
	ShareRead  = volume.ShareRead
	ShareWrite = volume.ShareWrite
)

// Disturbs reports whether s is an open that may change the file or denies reading.
// ChangeWatchers are notified of such opens.
func (s *State) Disturbs() bool {
	return s.Kind == StateOpen && (s.Access&ShareWrite != 0 || s.Deny&ShareRead != 0)
}

// Denies reports whether s denies others the access. Only AccessRead, AccessModify and
// AccessExtend count.
func (s *State) Denies(access uint32) bool { return s.Deny&shareOf(access) != 0 }

// shareOf returns the share bits that some access needs.
func shareOf(access uint32) (share uint8) {
	if access&AccessRead != 0 {
		share |= ShareRead
	}
	if access&(AccessModify|AccessExtend) != 0 {
		share |= ShareWrite
	}
	return share
}
