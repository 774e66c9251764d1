package vfs

import "github.com/hawserfs/hawser/cluster/fsm/volume"

// NoteClient is the client of notes. See volume.NoteClient.
const NoteClient = volume.NoteClient

// Note returns the state that stands for l after a recovery has dropped it. See volume.LockInfo.Note.
func (l Lock) Note() State {
	stored := volume.LockInfo{
		Owner: volume.LockOwner(l.Owner), Client: l.Client, Wire: l.Wire, Start: l.Start, End: l.End, Exclusive: l.Exclusive,
	}
	note := stored.Note()
	return showState(&note)
}

// NotedLock returns the lock that s entitles its owner to reclaim, if s is a note that is not contested.
func (s *State) NotedLock() (_ Lock, ok bool) {
	if s.Client != NoteClient {
		return Lock{}, false
	}
	l, contested := volume.ParseNote(s.Owner, volume.LockOwner(s.Digest))
	return showLock(&l), !contested
}
