package volume

import (
	"cmp"
	"fmt"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm"
	"github.com/hawserfs/hawser/internal/acl"
)

// Limits and constants of the tree.
const (
	maxLinks = 1<<31 - 1 // names of an inode, or subdirectories of a directory
	dirSize  = 4096      // the size that every directory reports
	rootGen  = 1         // generation of the root directory
	maxDepth = 1 << 24   // a greater depth indicates a cycle
)

// validClass reports whether c can be a directory's class.
func validClass(c cluster.Class) bool {
	return c.Consistency <= cluster.Relaxed && c.Copies >= 1 && c.Copies <= 3 && c.MinCopies <= c.Copies &&
		(c.Code.IsZero() || c.Code.Valid()) && c.Disk.Valid() && c.Unit.Valid() && c.ReadAhead.Valid() && (c.Remote != 0 || c.RemoteAfter == 0)
}

func applyFormat(tx *fsm.Tx, _ *fsm.Envelope, c *Format, dst []byte) ([]byte, cluster.Errno) {
	if _, ok := loadRecord(tx); ok {
		return dst, cluster.OK
	}
	if !validClass(c.Class) {
		return dst, cluster.EINVAL
	}
	now := tx.Time()
	v := record{HashKey: c.HashKey, OneOrder: c.OneOrder, Created: now, NextIno: cluster.RootIno + 1, NextSet: 1}
	v.addClass(c.Class)
	noteTier(tx, c.Class.Remote)
	storeRecord(tx, &v)
	if c.Traces {
		tx.Set(tracingKey, nil)
	}
	storeInode(tx, &inode{
		Ino:    cluster.RootIno,
		Gen:    rootGen,
		Type:   cluster.TypeDirectory,
		Mode:   c.Mode & cluster.ModeMask,
		Nlink:  2,
		Size:   dirSize,
		Atime:  now,
		Mtime:  now,
		Ctime:  now,
		Btime:  now,
		Change: tx.Index(),
		Parent: cluster.RootIno,
		Class:  c.Class,
	})
	addUsage(tx, 0, 1)
	return dst, cluster.OK
}

// searchDir loads the directory ino for a lookup of name by cred. It fails with ESTALE, ENOTDIR,
// the errors of CheckName, or EACCES without search permission.
func searchDir(tx *fsm.Tx, ino cluster.Ino, cred *cluster.Cred, name string) (inode, cluster.Errno) {
	dir, ok := loadInode(tx, ino)
	switch {
	case !ok || View{Reader: tx}.Removed(&dir.Attr):
		return inode{}, cluster.ESTALE
	case dir.Type != cluster.TypeDirectory:
		return inode{}, cluster.ENOTDIR
	}
	if errno := cmp.Or(CheckName(name), checkEncoding(tx, name)); errno != cluster.OK {
		return inode{}, errno
	}
	if !Allowed(&dir.Attr, cred, MayExec) {
		return inode{}, cluster.EACCES
	}
	return dir, cluster.OK
}

// mustInode returns the inode that an entry names, and panics if it is missing.
func mustInode(tx *fsm.Tx, e *Dirent) inode {
	n, ok := loadInode(tx, e.Ino)
	if !ok {
		panic(fmt.Sprintf("volume: the name %q refers to missing inode %d: restore this replica from another", e.Name, e.Ino))
	}
	return n
}

func applyLink(tx *fsm.Tx, _ *fsm.Envelope, c *Link, dst []byte) ([]byte, cluster.Errno) {
	rec, ok := loadRecord(tx)
	if !ok {
		return dst, cluster.ESTALE
	}
	n, ok := loadInode(tx, c.Ino)
	if !ok {
		return dst, cluster.ESTALE
	}
	dir, errno := searchDir(tx, c.Dir, &c.Cred, c.Name)
	if errno != cluster.OK {
		return dst, errno
	}
	if _, ok := findDirent(tx, &rec, dir.Ino, c.Name); ok {
		return dst, cluster.EEXIST
	}
	aside, isAside := View{Reader: tx}.AsideAt(dir.Ino, c.Name, c.Cred.UID)
	reveals := isAside && AsideIno(c.Name) == n.Ino
	switch {
	case !acl.MayAdd(&dir.Attr, &c.Cred, n.Type):
		return dst, cluster.EACCES
	case n.Type == cluster.TypeDirectory:
		return dst, cluster.EISDIR
	case n.links() == 0 && !reveals:
		// An unlinked file is waiting to be reaped, and cannot get a name again.
		return dst, cluster.ENOENT
	case n.Nlink >= maxLinks:
		return dst, cluster.EMLINK
	}
	traceMove(tx, &n, nil, "", &dir, c.Name)
	errno = insertDirent(tx, &rec, dir.Ino, Dirent{Ino: n.Ino, Gen: n.Gen, Type: n.Type, Name: c.Name})
	if errno != cluster.OK {
		return dst, errno
	}
	if reveals {
		n.dropAside(tx, aside)
		n.overQuota = true // the space is already taken
	}
	if reveals || n.Nlink == 0 {
		deleteUnlinked(tx, unlinkedHeld, n.Ino)
	}
	n.Nlink++
	n.touch(tx)
	n.raiseFor(tx, &dir)
	n.linkQuota(tx, &dir)
	storeInode(tx, &n)
	before := dir.Change
	dir.Entries++
	dir.modify(tx)
	storeInode(tx, &dir)
	return LinkResult{Attr: n.Attr, Dir: cluster.ChangeInfo{Before: before, After: dir.Change}}.AppendTo(dst), cluster.OK
}

func applyRemove(tx *fsm.Tx, _ *fsm.Envelope, c *Remove, dst []byte) ([]byte, cluster.Errno) {
	// The directory may be gone, so the user's right is that of the earlier removal.
	if a, ok := (View{Reader: tx}).AsideAt(c.Dir, c.Name, c.Cred.UID); ok && a.UID == c.Cred.UID && !c.OnlyDirectory {
		return removeAside(tx, c, a).AppendTo(dst), cluster.OK
	}
	rec, ok := loadRecord(tx)
	if !ok {
		return dst, cluster.ESTALE
	}
	dir, errno := searchDir(tx, c.Dir, &c.Cred, c.Name)
	if errno != cluster.OK {
		return dst, errno
	}
	e, ok := findDirent(tx, &rec, dir.Ino, c.Name)
	if !ok {
		return dst, cluster.ENOENT
	}
	n := mustInode(tx, &e.Dirent)
	if errno := Removable(&dir.Attr, &n.Attr, &c.Cred); errno != cluster.OK {
		return dst, errno
	}
	switch isDir := n.Type == cluster.TypeDirectory; {
	case c.OnlyDirectory && !isDir:
		return dst, cluster.ENOTDIR
	case c.NoDirectory && isDir:
		return dst, cluster.EISDIR
	case n.Entries > 0:
		return dst, cluster.ENOTEMPTY
	}
	before := dir.Change
	if errno := removeEntry(tx, &dir, &e, &n); errno != cluster.OK {
		return dst, errno
	}
	return RemoveResult{Dir: cluster.ChangeInfo{Before: before, After: dir.Change}, Attr: n.Attr}.AppendTo(dst), cluster.OK
}

// removeEntry deletes the entry e of dir, which names n.
func removeEntry(tx *fsm.Tx, dir *inode, e *slot, n *inode) cluster.Errno {
	traceMove(tx, n, dir, e.Name, nil, "")
	deleteDirent(tx, dir.Ino, e)
	dir.Entries--
	if n.Type == cluster.TypeDirectory {
		dir.Nlink--
	}
	dir.modify(tx)
	storeInode(tx, dir)
	return dropName(tx, n)
}

// dropName decrements the link count of n, whose entry is already deleted. Without links, a
// regular file is reaped in steps once no front-end has it open, and any other inode is deleted
// at once.
func dropName(tx *fsm.Tx, n *inode) cluster.Errno {
	n.touch(tx)
	if n.Type == cluster.TypeDirectory {
		n.Nlink = 0
		dropInode(tx, n.Ino)
		return cluster.OK
	}
	n.Nlink--
	n.storeOrDrop(tx)
	if n.Nlink == 0 && n.Type == cluster.TypeRegular {
		return unlink(tx, &n.Attr)
	}
	return cluster.OK
}

// links counts the names of n, including the hidden ones.
func (n *inode) links() uint64 { return uint64(n.Nlink) + uint64(n.Hidden) }

// storeOrDrop stores n, which has lost a link, or deletes it if that was the last and it is not a regular file.
func (n *inode) storeOrDrop(tx *fsm.Tx) {
	if n.links() == 0 && n.Type != cluster.TypeRegular {
		dropInode(tx, n.Ino)
	} else {
		storeInode(tx, n)
	}
}
