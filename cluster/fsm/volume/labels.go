package volume

import (
	"hash/maphash"
	"math"

	"github.com/hawserfs/hawser/cluster/fsm"
)

// The tags by which fsm.Select finds a few of a file's many locks and states. A client's id and the
// hash of a lock's owner are tags too. Tags are not stored, and a collision only makes a scan longer.
const (
	tagExclusive   = math.MaxUint64 - iota // an exclusive lock
	tagDeniesRead                          // a state that denies reading, as each delegation does
	tagDeniesWrite                         // a state that denies writing
	tagDisturbs                            // see State.disturbs
)

var ownerSeed = maphash.MakeSeed()

func ownerTag(owner LockOwner) uint64 { return maphash.Bytes(ownerSeed, owner[:]) }

func tagIf(applies bool, tag uint64) uint64 {
	if applies {
		return tag
	}
	return 0
}

// ResidentRanges implements fsm.Labeler: an inode's entries, states and locks, and the indexes by client.
func (core) ResidentRanges() []byte { return []byte{prefixDirent, prefixState, prefixLock} }

// Labels implements fsm.Labeler. The keys of inode 0 are the indexes by client, which need no labels.
func (core) Labels(key, val []byte) (fsm.Labels, bool) {
	switch key[0] {
	case prefixLock:
		if l, ok := decodeLock(key, val); l.Ino != 0 {
			return l.labels(), ok
		}
	case prefixState:
		if ino, s, ok := decodeStored(key, val); ino != 0 {
			return s.labels(), ok
		}
	}
	return fsm.Labels{}, true
}

func (l *LockInfo) labels() fsm.Labels {
	return fsm.Labels{Tags: [4]uint64{l.Client, ownerTag(l.Owner), tagIf(l.Exclusive, tagExclusive)}, Reach: l.End}
}

func (s *State) labels() fsm.Labels {
	return fsm.Labels{Tags: [4]uint64{
		s.Client,
		tagIf(s.Deny&ShareRead != 0, tagDeniesRead),
		tagIf(s.Deny&ShareWrite != 0, tagDeniesWrite),
		tagIf(s.disturbs(), tagDisturbs),
	}}
}

// disturbs reports whether s may write its file or denies reading it.
func (s *State) disturbs() bool {
	if s.Kind == StateOpen {
		return s.Access&ShareWrite != 0 || s.Deny&ShareRead != 0
	}
	return s.Kind != StateLock
}
