package volume

import (
	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm/codec"
)

// A recovery drops the locks of a volume, because their clients may have released them since. It leaves a
// note for each file and lock-owner, so that the volume itself says who must be told, and who has not
// reclaimed a lock in the end. A note is an ordinary lock state without locks, and therefore excludes nobody.

// NoteClient is the client of all notes. The id belongs to no identity, migrant or NLM client.
const NoteClient = firstMigrant - 1

// Note returns the state that stands for a dropped lock. Its Other depends only on the lock's owner.
func (l *LockInfo) Note() State {
	holder := append(codec.AppendUint64(nil, l.Client), l.Wire...)
	return State{
		Other: StateID(l.Owner[:len(StateID{})]), Kind: StateLock, Client: NoteClient,
		Owner: holder[:min(len(holder), maxOwner)], Digest: l.Owner,
	}
}

// DoubtMark returns the state which says that o has reclaimed a lock without a note. It is deleted
// with the notes. Unlike a note, it has no Owner.
func (o LockOwner) DoubtMark() State {
	other := StateID(o[:len(StateID{})])
	other[0] = ^other[0]
	return State{Other: other, Kind: StateLock, Client: NoteClient, Digest: o}
}

// DroppedLocks yields the locks that have a note, by inode. They have no range. Wire is valid during the call.
func (v View) DroppedLocks(yield func(*LockInfo) bool) {
	v.ClientStates(NoteClient, func(ino cluster.Ino, s *State) bool {
		if len(s.Owner) == 0 { // a DoubtMark
			return true
		}
		d := codec.NewDec(s.Owner)
		client := d.Uint64()
		wire := s.Owner[min(len(s.Owner), 8):]
		return yield(&LockInfo{Ino: ino, Owner: s.Digest, Client: client, Wire: wire})
	})
}
