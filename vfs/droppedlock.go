package vfs

import "github.com/hawserfs/hawser/cluster/fsm/volume"

// Note returns the state that stands for l after a recovery has dropped it. See volume.LockInfo.Note.
func (l Lock) Note() State {
	stored := volume.LockInfo{Owner: volume.LockOwner(l.Owner), Client: l.Client, Wire: l.Wire}
	note := stored.Note()
	return showState(&note)
}
