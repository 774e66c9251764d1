package vfs

import "github.com/hawserfs/hawser/cluster/fsm/volume"

// A setIDKill says which set-id bits a change to a file's content clears.
// Each value clears at least what the smaller ones do.
type setIDKill uint8

const (
	killNone   setIDKill = iota // root's change
	killPriv                    // set-user-id, and set-group-id if the group may execute
	killSetGID                  // both bits: the user is not in the file's group
)

// priv and setGID return the KillPriv and KillSetGID fields of a command.
func (k setIDKill) priv() bool { return k >= killPriv }

func (k setIDKill) setGID() bool { return k == killSetGID }

// apply returns mode without the bits that k clears.
func (k setIDKill) apply(mode uint32) uint32 { return volume.ClearSetID(mode, k.priv(), k.setGID()) }

// killFor returns what a change by cred clears in the file with attributes a.
// Membership is decided here, so that writes need not carry the user's groups.
func killFor(cred *Cred, a *Attr) setIDKill {
	switch {
	case cred.Root():
		return killNone
	case !cred.InGroup(a.GID):
		return killSetGID
	}
	return killPriv
}
