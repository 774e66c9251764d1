package vfs

import "github.com/hawserfs/hawser/cluster/fsm/volume"

// NoteClient is the client of notes. See volume.NoteClient.
const NoteClient = volume.NoteClient

// Note returns the state that stands for l after a recovery has dropped it. See volume.LockInfo.Note.
func (l Lock) Note() State {
	stored := volume.LockInfo{Owner: volume.LockOwner(l.Owner), Client: l.Client, Wire: l.Wire}
	note := stored.Note()
	return showState(&note)
}

// DoubtMark returns the state which says that l's owner has reclaimed a lock without a note. See volume.LockOwner.DoubtMark.
func (l Lock) DoubtMark() State {
	mark := volume.LockOwner(l.Owner).DoubtMark()
	return showState(&mark)
}
