package volume

import (
	"crypto/sha256"
	"slices"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm/codec"
)

// A recovery drops the locks of a volume, because their clients may have released them since. It leaves a
// note for each lock, so that the volume itself says who must be told, whose reclaim prevails, and who has not
// reclaimed a lock in the end. A note is an ordinary lock state without locks, and therefore excludes nobody.
//
// A recovery during a grace period can find a lock that was reclaimed against another owner's note. Such a lock
// gets a contested note, which gives its owner no right. So no two of the other notes conflict.

// NoteClient is the client of all notes. The id belongs to no identity, migrant or NLM client.
const NoteClient = firstMigrant - 1

// Note returns the state that stands for a dropped lock. Its Other depends only on the lock's owner, range and mode.
func (l *LockInfo) Note() State { return l.note(false) }

func (l *LockInfo) note(contested bool) State {
	text := codec.AppendBool(appendUvarints(nil, l.Start, l.End), l.Exclusive)
	sum := sha256.Sum256(slices.Concat(l.Owner[:], text))
	text = codec.AppendUint64(codec.AppendBool(text, contested), l.Client)
	text = append(text, l.Wire...)
	return State{
		Other: StateID(sum[:len(StateID{})]), Kind: StateLock, Client: NoteClient,
		Owner: text[:min(len(text), maxOwner)], Digest: l.Owner,
	}
}

// ParseNote returns the lock of a note with the given Owner and Digest. The lock has no Ino, and its Wire aliases text.
func ParseNote(text []byte, digest LockOwner) (l LockInfo, contested bool) {
	d := codec.NewDec(text)
	l = LockInfo{Owner: digest, Start: d.Uvarint(), End: d.Uvarint(), Exclusive: d.Bool()}
	contested = d.Bool()
	l.Client = d.Uint64()
	l.Wire = d.Rest()
	return l, contested
}

// DroppedLocks yields the locks that have a note, by inode. Wire is valid during the call.
func (v View) DroppedLocks(yield func(*LockInfo) bool) {
	v.ClientStates(NoteClient, func(ino cluster.Ino, s *State) bool {
		l, _ := ParseNote(s.Owner, s.Digest)
		l.Ino = ino
		return yield(&l)
	})
}

// HostLocksToRestore returns the commands that take the locks of NFSv3 hosts again whose notes are not contested.
// It omits the locks that are held again, so that an interrupted caller continues where it has stopped.
func (v View) HostLocksToRestore() (locks []Lock) {
	v.ClientStates(NoteClient, func(ino cluster.Ino, s *State) bool {
		l, contested := ParseNote(slices.Clone(s.Owner), s.Digest)
		if !contested && cluster.IsNLMClient(l.Client) {
			locks = append(locks, Lock{Ino: ino, Owner: l.Owner, Client: l.Client, Wire: l.Wire, Start: l.Start, End: l.End, Exclusive: l.Exclusive})
		}
		return true
	})
	return slices.DeleteFunc(locks, func(c Lock) bool {
		own := ownLocks(v.Reader, &LockInfo{Ino: c.Ino, Owner: c.Owner, Start: c.Start, End: c.End})
		return slices.ContainsFunc(own, func(l LockInfo) bool { return l.Start <= c.Start && c.End <= l.End && (l.Exclusive || !c.Exclusive) })
	})
}

// LocksWithNotes yields each lock with the note that a recovery would leave for it.
func (v View) LocksWithNotes(yield func(*LockInfo, State) bool) {
	earlier := map[cluster.Ino][]*LockInfo{}
	v.ClientStates(NoteClient, func(ino cluster.Ino, s *State) bool {
		if l, contested := ParseNote(slices.Clone(s.Owner), s.Digest); !contested {
			earlier[ino] = append(earlier[ino], &l)
		}
		return true
	})
	for l := range v.AllLocks {
		contested := slices.ContainsFunc(earlier[l.Ino], l.conflicts)
		if !yield(l, l.note(contested)) {
			return
		}
	}
}
