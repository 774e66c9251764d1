package volume

import (
	"path"
	"time"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm"
	"github.com/hawserfs/hawser/cluster/fsm/codec"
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

// PurgeFiles removes the Files that are still at their paths, have a LastUse before Before, and
// are not Pinned. It skips the others, and fails with ECONFLICT unless Fence holds. Writes to a
// removed file fail with EROFS, so that none is acknowledged and then lost.
//
// A file that has been sealed stays, because its reads were not recorded then. The command sets
// its access time instead, so that its age begins again.
type PurgeFiles struct {
	Fence  JobFence
	Before cluster.Time
	Files  []PurgeFile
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

func applyPurgeFiles(tx *fsm.Tx, _ *fsm.Envelope, c *PurgeFiles, dst []byte) ([]byte, cluster.Errno) {
	if !c.Fence.holds(tx) {
		return dst, cluster.ECONFLICT
	}
	for _, f := range c.Files {
		if errno := c.purge(tx, f); errno != cluster.OK {
			return dst, errno
		}
	}
	return dst, cluster.OK
}

func (c *PurgeFiles) purge(tx *fsm.Tx, f PurgeFile) cluster.Errno {
	v := View{Reader: tx}
	parent, name := path.Split(f.Path)
	rec, _ := loadRecord(tx)
	dir, _ := loadInode(tx, v.DirAt(parent))
	e, _ := findDirent(tx, &rec, dir.Ino, name)
	if e.Ino != f.Ino || e.Type != cluster.TypeRegular {
		return cluster.OK
	}
	n := mustInode(tx, &e.Dirent)
	if !preparePurge(tx, &dir, &n, c.Before) {
		return cluster.OK
	}
	changed := n.Ctime
	errno := removeEntry(tx, &dir, &e, &n)
	if n.discarded = n.Nlink == 0; !n.discarded {
		n.Ctime = changed // or each of its other names would stay for another period
	}
	storeInode(tx, &n)
	return errno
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

// Kind returns KindPurgeFiles.
func (PurgeFiles) Kind() fsm.Kind { return KindPurgeFiles }

// AppendTo appends the command's encoding to dst.
func (c PurgeFiles) AppendTo(dst []byte) []byte {
	dst = appendUvarints(c.Fence.appendTo(dst), uint64(c.Before), uint64(len(c.Files)))
	for _, f := range c.Files {
		dst = codec.AppendUvarint(codec.AppendString(dst, f.Path), uint64(f.Ino))
	}
	return dst
}

func (c *PurgeFiles) decode(d *codec.Dec) {
	c.Fence.decode(d)
	c.Before = cluster.Time(d.Uvarint())
	n, left := d.Count(2), MaxPurgeBytes
	if n > MaxPurgeFiles {
		d.Fail()
		return
	}
	for range n {
		f := PurgeFile{d.String(left), cluster.Ino(d.Uvarint())}
		c.Files, left = append(c.Files, f), left-len(f.Path)
	}
}
