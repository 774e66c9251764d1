package volume

import (
	"path"
	"strings"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm"
	"github.com/hawserfs/hawser/cluster/fsm/codec"
)

// A bin is a Removal that collects the deletions of a job, so that any number of them take one
// place in the trash. Each entry is at the same path in the bin as it was in the job's tree.
//
// The directories on the way are stand-ins: new inodes with the permissions of their origins, and
// in no quota tree. A stand-in never enters the namespace. RestoreEntries moves its entries back
// singly, and creates a real directory in its likeness if the origin is gone. A stand-in therefore
// admits nobody whom its origin kept out at any of the deletions below it.
//
// With DeleteEntries.FreesQuota, an entry stays in its quota tree but is released, and CountQuotas
// passes that on to the contents of a directory. An undo charges them again, whatever the limits.

const (
	// binReserve is how many places in the trash bins leave to RemoveTree. It must not change: logs replay with it.
	binReserve = 1000
	// MaxRestoredEntries bounds the entries of one RestoreEntries.
	MaxRestoredEntries = 64
)

// IsStandIn reports whether a is a directory that a bin has in place of another. Its size is
// dirSize plus the inode number of that origin, because backups carry nothing but attributes.
func IsStandIn(a *cluster.Attr) bool { return a.Type == cluster.TypeDirectory && a.Size > dirSize }

// Origin returns the directory that a stand-in stands for. It may be gone.
func Origin(standIn *cluster.Attr) cluster.Ino { return cluster.Ino(standIn.Size - dirSize) }

// IsBin reports whether a removal holds the deletions of a job.
func (v View) IsBin(r *Removal) bool {
	a, _ := v.Inode(r.Ino)
	return IsStandIn(&a)
}

// appendOrigins appends, in the form of appendAncestors, the origins of the stand-ins at and above
// dir, which is in the trash.
func appendOrigins(dst []byte, r fsm.Reader, dir cluster.Ino) []byte {
	for i, recorded := 0, 0; i < maxAncestors && recorded < maxRecorded && dir > cluster.RootIno; i++ {
		n, _ := loadInode(r, dir)
		if IsStandIn(&n.Attr) {
			dst = codec.AppendUvarint(dst, uint64(Origin(&n.Attr)))
			recorded++
		}
		dir = n.Parent
	}
	return dst
}

// moveToBin moves the entry name of dir to its path in the job's bin. An empty directory of a
// migration or an import is removed instead, and leaves its stand-in.
func (d *deleter) moveToBin(e *DoomedEntry, dir cluster.Ino, name string, size Usage) cluster.Errno {
	tx := d.tx
	n := d.load(e.Ino)
	names := strings.Split(e.Path, "/")
	origins := make([]cluster.Ino, len(names)) // the directory that holds each name
	for i, ino := len(names)-1, dir; i >= 0; i-- {
		origin, _ := loadInode(tx, ino)
		origins[i], ino = ino, origin.Parent
	}
	emptied := n.Type == cluster.TypeDirectory && (d.Cause == CauseMigration || d.Cause == CauseImport)
	if emptied {
		names, origins = append(names, ""), append(origins, n.Ino)
	}
	bin, errno := d.openBin(origins, names)
	if errno != cluster.OK {
		return errno
	}
	to, errno := makeStandIns(tx, bin, origins, names)
	if errno != cluster.OK {
		return errno
	}
	from := d.load(dir)
	if emptied {
		copyXattrs(tx, &n, &to)
		return discardName(tx, &from, name, &n)
	}
	if d.Cause == CauseImport { // after an undo, the file is the user's, and no refresh deletes it again
		n.imported = importMark{}
	}
	resizeRemoval(tx, bin, size, 1)
	n.discarded = n.Type == cluster.TypeRegular && n.Nlink == 1
	n.emitChanged(tx)
	if d.FreesQuota && loadQuotaState(tx).lastTree > 0 {
		n.setBinned(tx, n.quota.binned+1)
	}
	rec, _ := loadRecord(tx)
	entry, _ := findDirent(tx, &rec, dir, name)
	return moveEntry(tx, &rec, &n, &from, &entry, &to, path.Base(e.Path))
}

// openBin returns the root of a bin that has room at a path, and keeps that bin for d.Trash from now.
func (d *deleter) openBin(origins []cluster.Ino, names []string) (cluster.Ino, cluster.Errno) {
	tx, v := d.tx, View{Reader: d.tx}
	g := loadGuard(tx, d.job)
	rec, _ := loadRecord(tx)
	trash := openTrash(tx, &rec)
	r, ok := v.Removal(g.Bin)
	if !ok || r.Freeing || g.batch != d.Batch || r.Path != d.Path || !v.hasRoom(r.Ino, origins, names) {
		if trash.Entries >= MaxRemovals-binReserve {
			return 0, cluster.ENOSPC
		}
		origin, _ := loadInode(tx, origins[0])
		root, errno := makeDirLike(tx, &trash, removalName(rec.NextIno), &origin)
		if errno != cluster.OK {
			return 0, errno
		}
		r = Removal{Ino: root.Ino, Path: d.Path, Removed: tx.Time(), ancestors: appendAncestors(nil, tx, origin.Ino)}
		g.Bin, g.batch = r.Ino, d.Batch
		storeGuard(tx, d.job, &g)
		storeRemovalSize(tx, r.Ino, Usage{})
	}
	if due := tx.Time() + d.Trash; due > r.Due {
		r.Due = due
		r.store(tx, &trash)
		trash.touch(tx)
		storeInode(tx, &trash)
	}
	return r.Ino, cluster.OK
}

// hasRoom reports whether a bin has nothing at a path, and on the way only stand-ins for the given origins.
func (v View) hasRoom(dir cluster.Ino, origins []cluster.Ino, names []string) bool {
	for i, name := range names {
		a, _ := v.Inode(dir)
		if !IsStandIn(&a) || Origin(&a) != origins[i] {
			return false
		}
		e, ok := v.Lookup(dir, name)
		if !ok {
			return true
		}
		dir = e.Ino
	}
	return false
}

// makeStandIns returns the stand-in that is to hold the last of some names. It creates those on the
// way that are missing, and restricts the others.
func makeStandIns(tx *fsm.Tx, bin cluster.Ino, origins []cluster.Ino, names []string) (dir inode, errno cluster.Errno) {
	for i := 0; i < len(names) && errno == cluster.OK; i++ {
		var next inode
		if i == 0 {
			next, _ = loadInode(tx, bin)
		} else {
			next = childInode(tx, dir.Ino, names[i-1])
		}
		origin, _ := loadInode(tx, origins[i])
		if next.Ino == 0 {
			next, errno = makeDirLike(tx, &dir, names[i-1], &origin)
		} else {
			restrictStandIn(tx, &next, &origin.Attr)
		}
		dir = next
	}
	return dir, errno
}

// restrictStandIn takes from a stand-in the rights that its origin no longer gives. Modes can be
// intersected. After any other change, only an owner who has remained the same keeps rights.
func restrictStandIn(tx *fsm.Tx, n *inode, origin *cluster.Attr) {
	before := n.Attr
	switch {
	case n.UID != origin.UID:
		n.UID, n.Mode, n.ACL = 0, 0o700, ""
	case n.GID != origin.GID, n.ACL != origin.ACL, n.ACL != "" && n.Mode != origin.Mode:
		n.Mode, n.ACL = n.Mode&origin.Mode&0o700, ""
	default:
		n.Mode = n.Mode&origin.Mode | (n.Mode|origin.Mode)&cluster.ModeSticky
	}
	if n.Attr != before {
		n.touch(tx)
		storeInode(tx, n)
	}
}

// makeDirLike creates a directory with the attributes of model, and stores its parent. It is a real
// one if model is a stand-in, and otherwise a stand-in for model. Limits of quotas do not apply.
func makeDirLike(tx *fsm.Tx, parent *inode, name string, model *inode) (inode, cluster.Errno) {
	if parent.Nlink >= maxLinks {
		return inode{}, cluster.EMLINK
	}
	rec, _ := loadRecord(tx)
	n := inode{
		copied: model.copied, overQuota: true,
		Ino: rec.NextIno, Gen: rootGen, Type: cluster.TypeDirectory, Nlink: 2, Size: dirSize, Parent: parent.Ino,
		UID: model.UID, GID: model.GID, Mode: model.Mode, ACL: model.ACL, Class: model.Class,
		Atime: model.Atime, Mtime: model.Mtime, Btime: tx.Time(),
	}
	rec.NextIno++
	storeRecord(tx, &rec)
	n.touch(tx)
	if IsStandIn(&model.Attr) {
		n.inheritQuota(tx, parent)
		n.disown()
	} else {
		n.Size += uint64(model.Ino)
	}
	storeInode(tx, &n)
	addUsage(tx, 0, 1)
	parent.Entries++
	parent.Nlink++
	parent.modify(tx)
	storeInode(tx, parent)
	return n, insertDirent(tx, &rec, parent.Ino, Dirent{Ino: n.Ino, Gen: n.Gen, Type: n.Type, Name: name})
}

// copyXattrs gives one inode the extended attributes of another, and stores it.
func copyXattrs(tx *fsm.Tx, from, to *inode) {
	if from.XattrNames == 0 {
		return
	}
	names, _ := View{Reader: tx}.Xattrs(from.Ino) // the inode exists
	for _, name := range names {
		_, val, _ := loadXattr(tx, from.Ino, name)
		u := Update{Xattr: name, Value: string(val)}
		u.setXattr(tx, to)
	}
	to.touch(tx)
	storeInode(tx, to)
}

// A RestoredEntry is an entry of a stand-in, and the name that it gets.
type RestoredEntry struct{ Name, As string }

// RestoreEntries moves entries of From, a stand-in in a bin, to the directory To. It skips those
// that are gone, and replaces nothing. A restored file counts as just read. A directory that is not a
// stand-in is measured, so it must be the command's only entry.
//
// For an entry that is a stand-in itself, it creates a directory if the name is free. Once the
// stand-in is empty and the name is a directory, it removes the stand-in. With a From of 0, the
// one entry is the root of the bin, whatever its Name. A bin is gone with its last entry.
//
// It fails with ENOENT if the bin is gone, ECONFLICT if that is being freed, and ESTALE if To is gone.
type RestoreEntries struct {
	Bin, From, To cluster.Ino
	Entries       []RestoredEntry
	MovesLinks    bool // as in UndoRemoval
}

func applyRestoreEntries(tx *fsm.Tx, _ *fsm.Envelope, c *RestoreEntries, dst []byte) ([]byte, cluster.Errno) {
	v := View{Reader: tx}
	r, ok := v.Removal(c.Bin)
	from, _ := loadInode(tx, c.From)
	to, _ := loadInode(tx, c.To)
	switch {
	case !ok:
		return dst, cluster.ENOENT
	case r.Freeing:
		return dst, cluster.ECONFLICT
	case !v.IsBin(&r), from.Ino != 0 && (!IsStandIn(&from.Attr) || removedRoot(tx, trashIno(tx), c.From) != c.Bin):
		return dst, cluster.EINVAL
	case to.Type != cluster.TypeDirectory || v.Removed(&to.Attr):
		return dst, cluster.ESTALE
	}
	var errno cluster.Errno
	for i := 0; i < len(c.Entries) && errno == cluster.OK; i++ {
		errno = c.restore(tx, c.Entries[i])
	}
	if root, _ := loadInode(tx, c.Bin); errno == cluster.OK && root.Entries == 0 {
		rec, _ := loadRecord(tx)
		trash := openTrash(tx, &rec)
		errno = discardName(tx, &trash, removalName(c.Bin), &root)
		r.forget(tx, &trash)
	}
	return dst, errno
}

func (c *RestoreEntries) restore(tx *fsm.Tx, e RestoredEntry) cluster.Errno {
	if errno := CheckName(e.As); errno != cluster.OK {
		return errno
	}
	n := childInode(tx, c.From, e.Name)
	if c.From == 0 {
		n, _ = loadInode(tx, c.Bin)
	}
	from, _ := loadInode(tx, c.From)
	to, _ := loadInode(tx, c.To)
	existing, taken := View{Reader: tx}.Lookup(c.To, e.As)
	switch {
	case n.Ino == 0:
		return cluster.OK
	case IsStandIn(&n.Attr):
		if !taken {
			made, errno := makeDirLike(tx, &to, e.As, &n)
			if errno != cluster.OK {
				return errno
			}
			copyXattrs(tx, &n, &made)
		}
		if c.From == 0 || n.Entries > 0 || taken && existing.Type != cluster.TypeDirectory {
			return cluster.OK
		}
		return discardName(tx, &from, e.Name, &n)
	case taken, n.Type == cluster.TypeDirectory && len(c.Entries) > 1:
		return cluster.OK
	case n.Type == cluster.TypeDirectory && to.Nlink >= maxLinks:
		return cluster.EMLINK
	}
	size, _ := View{Reader: tx}.sizeOfUnit(n.Ino)
	resizeRemoval(tx, c.Bin, size, -1)
	n.discarded = false
	n.disown()
	if c.From != 0 {
		n.raiseMoved(tx, Origin(&from.Attr), &to)
	}
	if n.Type == cluster.TypeRegular && !(View{Reader: tx}).UnderSeal(n.Ino) {
		n.Atime = max(n.Atime, tx.Time()) // or a purge rule would delete it again at once
	}
	rec, _ := loadRecord(tx)
	entry, _ := findDirent(tx, &rec, c.From, e.Name)
	errno := moveEntry(tx, &rec, &n, &from, &entry, &to, e.As)
	n.leaveBin(tx)
	if !c.MovesLinks {
		n.joinTree(tx, &to)
		return errno
	}
	origin, _ := loadInode(tx, Origin(&from.Attr))
	old := n.quota.tree
	n.joinTreeFrom(tx, &to, origin.quota.tree)
	n.noteOrigin(tx, old)
	return errno
}
