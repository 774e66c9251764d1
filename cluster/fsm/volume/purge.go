package volume

import (
	"time"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm"
)

// These limits must not change: logs replay with them.
const (
	MaxPurgeFiles = 64       // in one command
	MaxPurgeBytes = 32 << 10 // of their paths together
	// AtimeResolution is how old an access time must be before a read updates it, if the file
	// has not changed since.
	AtimeResolution = cluster.Time(24 * time.Hour)
)

// A PurgeFile is a name of a regular file, as a scan saw it.
type PurgeFile struct {
	Path string // within the volume, as "/a/b"
	Ino  cluster.Ino
}

// LastUse returns the latest time at which a file can have been created, changed or read. It
// ignores the modification time, which copying programs set into the past.
func LastUse(a *cluster.Attr) cluster.Time {
	changed := max(a.Btime, a.Ctime)
	if a.Atime <= changed {
		return changed
	}
	return max(a.Atime, a.Atime+AtimeResolution) // a client can set a time at which the sum overflows
}

// Pinned reports whether a file is immutable, or has a lock, a recorded open or a write delegation.
func (v View) Pinned(ino cluster.Ino) (pinned bool) {
	v.Locks(ino, func(*LockInfo) bool {
		pinned = true
		return false
	})
	return pinned || hasStates(v.Reader, ino) || v.Immutable(ino)
}

// preparePurge reports whether a purge rule may delete n, which is an entry of dir. It begins the
// age of a file that has been sealed again.
func preparePurge(tx *fsm.Tx, dir, n *inode, before cluster.Time) bool {
	v := View{Reader: tx}
	if n.Type != cluster.TypeRegular || LastUse(&n.Attr) >= before || v.Pinned(n.Ino) || v.UnderSeal(dir.Ino) {
		return false
	}
	if n.Seal != 0 {
		n.Seal, n.Atime = 0, tx.Time()
		storeInode(tx, n)
		return false
	}
	return true
}
