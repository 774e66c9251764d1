package volume

import (
	"slices"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm"
)

// A SealState is the stage of a Seal. The numbers are stored.
type SealState uint8

// The stages of a seal.
const (
	SealMarking    SealState = iota + 1 // AdvanceSeal is walking the tree
	SealFlushing                        // front-ends are committing their dirty data
	Sealed                              // the tree is immutable
	Unsealing                           // still immutable; front-ends are recalling delegations
	SealOverlaps                        // failed: Obstacle belongs to another seal
	SealTooDeep                         // failed: the tree is deeper than MaxSealDepth
	SealRefreshing                      // only an import can change the tree; see ReopenSeal
	SealForeign                         // failed: Obstacle does not belong to the seal's User
	SealLinked                          // failed: a file in a user's seal has a name outside the tree
	SealBusy                            // failed: Obstacle has stayed open; see Seal.waitsTooLong
)

// Active reports whether a seal in this state protects its inodes.
func (s SealState) Active() bool { return s >= SealMarking && s <= Unsealing || s == SealRefreshing }

// The limits of seals.
const (
	MaxSeals     = 1024 // per volume
	MaxSealDepth = 2048 // levels of directories
	MaxSealPath  = 4096 // bytes in Seal.Path and Seal.Obstacle
)

// A Seal makes a directory tree immutable. Each inode of the tree has the seal's ID in
// Attr.Seal. That mark counts only while the seal is active, so unsealing needs no walk.
type Seal struct {
	ID    uint64 // the index of its BeginSeal
	State SealState
	Since cluster.Time // when it entered State
	Dir   cluster.Ino
	Path  string // of Dir at BeginSeal, for display

	Files, Dirs, Bytes uint64 // marked so far

	// Obstacle is the path below Dir at which the walk stopped, for display. In
	// SealMarking it is a file that is open for writing.
	Obstacle string
	// Confirmed lists the writers that have sent ConfirmSeal for State.
	Confirmed []cluster.WriterID
	// Fenced is View.FencedWriters at the time the tree became Sealed.
	Fenced uint32
	// Reopening makes Unsealing end in SealRefreshing.
	Reopening bool
	// Replaces is the seal in SealRefreshing whose marks the walk is taking over, or 0.
	Replaces uint64
	// User has begun the seal through a mount.
	User SealUser

	walk []walkLevel
	// unseenLinks counts, for a user's seal, the names of marked files that the walk has not reached.
	unseenLinks uint64
	// followsSizes is set by AdvanceSeal.FollowSizes.
	followsSizes bool
}

// EventSeal reports that a seal was created, made progress or was removed.
type EventSeal struct{}

// BeginSeal starts to seal the tree at Dir. It does nothing if that has happened. It
// fails with ECONFLICT if View.OverlappingSeal finds another seal or the tree is being
// unsealed, and with ENOSPC beyond MaxSeals.
//
// With a User, it first fails as View.UserSealRefusal does. Without one, it takes over a user's seal of Dir.
type BeginSeal struct {
	Dir  cluster.Ino
	Path string
	User SealUser
}

// AdvanceSeal takes one bounded step towards Sealed, if it can.
type AdvanceSeal struct {
	ID uint64
	// FollowSizes makes Seal.Bytes include what front-ends commit to a file after the walk has
	// marked it.
	FollowSizes bool
}

// ConfirmSeal reports that the envelope's writer has done its part of State, which is
// SealFlushing or Unsealing. It fails with ECONFLICT if the seal is in another state.
type ConfirmSeal struct {
	ID    uint64
	State SealState
}

// BeginUnseal starts to unseal a tree. It removes at once a seal that is not Sealed yet,
// or is in SealRefreshing. It fails with EPERM unless User.MayEnd the seal.
type BeginUnseal struct {
	ID   uint64
	User SealUser
}

// FinishUnseal makes a tree writable. The proposer must have waited for the leases of
// all front-ends, and of the clients of fenced writers. It fails with ECONFLICT unless
// every live writer has confirmed and Fenced equals View.FencedWriters.
type FinishUnseal struct {
	ID     uint64
	Fenced uint32
}

// checkSeal fails the current command with EROFS if it may not change n. Until the tree
// is Sealed, front-ends may still commit the writes that they have acknowledged, and
// finish a truncation, deallocation or clone of several commands.
func (n *inode) checkSeal(tx *fsm.Tx) {
	switch state := sealState(tx, n.Seal); {
	case !state.Active():
		n.Seal = 0
	case tx.Kind() == KindFreeRemoval: // a hard link outside the sealed tree goes
	case state == SealRefreshing && (importsObjects(tx.Kind()) || n.pruning):
	case state >= Sealed || n.Type != cluster.TypeRegular || !changesData(tx.Kind()):
		tx.Refuse(cluster.EROFS)
	}
}

// resizeInSeal adds a change of n's size to the seal that has marked n. It must precede the write of n's record.
func (n *inode) resizeInSeal(tx *fsm.Tx) {
	if n.Seal == 0 || n.Type != cluster.TypeRegular || !changesData(tx.Kind()) {
		return
	}
	s, _ := View{Reader: tx}.Seal(n.Seal)
	if !s.followsSizes {
		return
	}
	if old, _ := loadInode(tx, n.Ino); old.Size != n.Size {
		s.Bytes -= min(old.Size, s.Bytes) // the file may have grown before followsSizes was set
		s.Bytes += n.Size
		storeSeal(tx, &s)
	}
}

func changesData(k fsm.Kind) bool {
	return k == KindCommitExtents || k == KindPunch || k == KindClone || k == KindSetAttr
}

// excludesSeal reports whether s cannot exist on a sealed file. Opens that deny reading
// cannot, because readers of a sealed file would not see them in time.
func (s *State) excludesSeal() bool {
	return s.Kind == StateDelegation || s.Kind == StateOpen && (s.Access&ShareWrite != 0 || s.Deny&ShareRead != 0)
}

func (s *Seal) enter(tx *fsm.Tx, state SealState) {
	s.State, s.Since, s.Confirmed, s.walk = state, tx.Time(), nil, nil
}

func applyBeginSeal(tx *fsm.Tx, _ *fsm.Envelope, c *BeginSeal, dst []byte) ([]byte, cluster.Errno) {
	refuseOnMirror(tx)
	dir, ok := loadInode(tx, c.Dir)
	switch {
	case !ok || View{Reader: tx}.Removed(&dir.Attr):
		return dst, cluster.ESTALE
	case dir.Type != cluster.TypeDirectory:
		return dst, cluster.ENOTDIR
	}
	v := View{Reader: tx}
	if c.User.Set {
		if errno := v.UserSealRefusal(&dir.Attr, c.User); errno != cluster.OK {
			return dst, errno
		}
		dropFailedSeals(tx, c.User)
	}
	seals := v.Seals()
	count := len(seals)
	old, overlaps := v.OverlappingSeal(c.Dir)
	switch {
	case !overlaps:
	case old.Dir != c.Dir || old.State == Unsealing:
		return dst, cluster.ECONFLICT
	case old.State != SealRefreshing:
		old.adopt(tx)
		return dst, cluster.OK
	default:
		count-- // the new seal takes its place
	}
	for _, s := range seals {
		if !s.State.Active() && (s.Dir == c.Dir || count >= MaxSeals) {
			deleteSeal(tx, s.ID)
			count--
		}
	}
	if count >= MaxSeals {
		return dst, cluster.ENOSPC
	}
	s := Seal{ID: tx.Index(), Dir: c.Dir, Path: c.Path, Replaces: old.ID, User: c.User}
	s.enter(tx, SealMarking)
	s.mark(tx, &dir, "")
	storeSeal(tx, &s)
	return dst, cluster.OK
}

func applyAdvanceSeal(tx *fsm.Tx, _ *fsm.Envelope, c *AdvanceSeal, dst []byte) ([]byte, cluster.Errno) {
	v := View{Reader: tx}
	s, ok := v.Seal(c.ID)
	switch {
	case !ok:
		return dst, cluster.ENOENT
	case s.State == SealMarking:
		s.followsSizes = s.followsSizes || c.FollowSizes
		if !s.step(tx) {
			break
		}
		if s.State != SealMarking {
			s.dropReplaced(tx)
		}
		storeSeal(tx, &s)
	case s.State == SealFlushing && len(v.Unconfirmed(&s)) == 0:
		s.enter(tx, Sealed)
		s.Fenced = v.FencedWriters()
		storeSeal(tx, &s)
	}
	return dst, cluster.OK
}

func applyConfirmSeal(tx *fsm.Tx, env *fsm.Envelope, c *ConfirmSeal, dst []byte) ([]byte, cluster.Errno) {
	s, ok := View{Reader: tx}.Seal(c.ID)
	switch {
	case env.Writer == 0 || c.State != SealFlushing && c.State != Unsealing:
		return dst, cluster.EINVAL
	case !ok:
		return dst, cluster.ENOENT
	case s.State != c.State:
		return dst, cluster.ECONFLICT
	case !slices.Contains(s.Confirmed, env.Writer):
		s.Confirmed = append(s.Confirmed, env.Writer)
		storeSeal(tx, &s)
	}
	return dst, cluster.OK
}

func applyBeginUnseal(tx *fsm.Tx, _ *fsm.Envelope, c *BeginUnseal, dst []byte) ([]byte, cluster.Errno) {
	switch s, ok := (View{Reader: tx}).Seal(c.ID); {
	case ok && !c.User.MayEnd(&s):
		return dst, cluster.EPERM
	case s.Reopening:
		s.Reopening = false
		storeSeal(tx, &s)
	case !ok || s.State == Unsealing:
	case s.State == Sealed:
		s.enter(tx, Unsealing)
		storeSeal(tx, &s)
	default:
		s.dropReplaced(tx)
		deleteSeal(tx, s.ID)
	}
	return dst, cluster.OK
}

func applyFinishUnseal(tx *fsm.Tx, _ *fsm.Envelope, c *FinishUnseal, dst []byte) ([]byte, cluster.Errno) {
	v := View{Reader: tx}
	switch s, ok := v.Seal(c.ID); {
	case !ok:
		return dst, cluster.ENOENT
	case s.State != Unsealing || len(v.Unconfirmed(&s)) > 0 || c.Fenced != v.FencedWriters():
		return dst, cluster.ECONFLICT
	case s.Reopening:
		s.Reopening = false
		s.enter(tx, SealRefreshing)
		storeSeal(tx, &s)
		return dst, cluster.OK
	}
	deleteSeal(tx, c.ID)
	return dst, cluster.OK
}
