package vfs

import "github.com/hawserfs/hawser/cluster"

// A SealID names one sealing of one directory tree. It is never reused.
type SealID struct {
	Volume VolumeID
	Index  uint64
}

// SealFS is the part of FS for sealed trees, in which every change fails with EROFS.
type SealFS interface {
	// Sealed reports whether f is sealed and may be delegated. It does not block, and
	// returns false when in doubt. The caller must record the delegation first, then
	// call Sealed again, and withdraw the delegation if the result differs.
	Sealed(f File) (SealID, bool)
}

// A SealWatcher is a Watcher that grants delegations in sealed trees.
type SealWatcher interface {
	Watcher
	// Unsealing starts to recall the delegations granted under id, and returns how many
	// are neither returned nor revoked. It must not block. It is called after Sealed has
	// stopped returning id, and repeatedly until it returns 0. The tree stays immutable
	// until then.
	Unsealing(id SealID) (outstanding int)
	// Serves returns the identity whose clients get the delegations, and its epoch.
	Serves() (cluster.IdentityID, uint32)
}
