package volume

import (
	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm"
)

// EventChanged notifies front-ends that a regular file was changed, opened for writing, or
// opened with a reservation that denies reading. Holders of read delegations must learn of
// these. One command may emit it more than once.
type EventChanged struct {
	Ino cluster.Ino
}

// emitChanged emits EventChanged if n is an existing regular file.
func (n *inode) emitChanged(tx *fsm.Tx) {
	if n.Type == cluster.TypeRegular && n.Ino != 0 { // 0 while it is being created
		tx.Publish(EventChanged{Ino: n.Ino})
	}
}

// emitOpened emits EventChanged if s is an open that writes or denies reading.
func (s *State) emitOpened(tx *fsm.Tx, ino cluster.Ino) {
	if s.Kind == StateOpen && (s.Access&ShareWrite != 0 || s.Deny&ShareRead != 0) {
		tx.Publish(EventChanged{Ino: ino})
	}
}

// ChangeShift is the number of bits that the change attribute of clients has below a log index. Releases up to 0.6 count buffered writes in them.
const ChangeShift = 16

// ShownChange returns the change attribute that clients see for a stored inode that no seal has marked.
func ShownChange(a *cluster.Attr) uint64 {
	if a.Kept.Change != 0 {
		return a.Kept.Change
	}
	return a.Change << ChangeShift
}

// UnsealedChange returns the change attribute that clients see for a stored inode that is not under an
// active seal. A seal's id is a log index, so the value grows with each seal and each later change.
func UnsealedChange(a *cluster.Attr) uint64 {
	if a.Seal == 0 {
		return ShownChange(a)
	}
	return max(a.Change, a.Seal)<<ChangeShift + 1
}
