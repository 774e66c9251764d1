package volume

import (
	"encoding/binary"
	"path"
	"slices"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm"
	"github.com/hawserfs/hawser/cluster/fsm/codec"
)

// RemoveTree takes a tree out of the namespace by moving its root into the trash. UndoRemoval
// moves it back, and FreeRemoval deletes it in bounded steps.
//
// The trash is a directory without a name, so no walk from the root finds it. Its parent is the
// root, so every walk upwards still ends there. It has one entry and one extended attribute for
// each Removal, and exists only while there is one. These are ordinary versioned records, so
// snapshots, backups and mirrors carry removals without knowing of them.
//
// A removed directory is stale for clients (searchDir), so nothing enters or leaves a removed
// tree. A file does not know its directories, so SizeRemoval marks it, and front-ends then treat it like an
// unlinked file (View.InTrash). Files stay in their quota trees until they are freed, so an undo needs no free quota.

// FeatureTrashMarks covers SizeRemoval.Files, FreeRemoval.DatesHolds, and MovesLinks in UndoRemoval and RestoreEntries.
var FeatureTrashMarks = fsm.Feature{Name: "marks on the files in the trash", Level: cluster.Level12}

// These limits must not change: logs replay with them.
const (
	MaxRemovals    = 10_000 // per volume
	MaxRemovalPath = 4096   // bytes in Removal.Path
	maxFreeStep    = 256    // bounds FreeRemoval.Max
	maxFreeMarks   = 32     // bounds Removal.marks
	maxKeepWork    = 65536  // directories that one RemoveTree visits to place those that it must keep
)

// A Removal is a file or tree in the trash.
type Removal struct {
	Ino          cluster.Ino // of its root; identifies the removal
	Path         string      // within the volume, as "/a/b"
	Removed, Due cluster.Time
	// Freeing means that the removal can no longer be undone.
	Freeing bool
	Freed   Usage // the names that are deleted so far, and the bytes of the files that had no other

	cursor    cluster.Ino // the directory at which FreeRemoval resumes, or 0
	ancestors []byte      // of the old name, in the form of appendAncestors
	// marks has a cookie for the nearest ancestors of cursor, and last for cursor, up to which the
	// entries are gone. Without them, each step would pass over all the keys that are deleted so far.
	marks []uint64
}

// Dir returns the directory from which the tree was removed. It may be gone.
func (r *Removal) Dir() cluster.Ino {
	ino, _ := binary.Uvarint(r.ancestors)
	return max(cluster.Ino(ino), cluster.RootIno)
}

// RemovalOrigin returns the longest part of r.Path that still leads to a directory in which the tree was. If
// the directories of that path have been replaced, the result is "/".
func (v View) RemovalOrigin(r *Removal) string {
	dir := path.Dir(r.Path)
	for d := codec.NewDec(r.ancestors); d.Len() > 0 && d.Err() == nil; dir = path.Dir(dir) {
		if v.DirAt(dir) == cluster.Ino(d.Uvarint()) {
			return dir
		}
	}
	return "/"
}

// EventRemovals reports a removal that is new, or has begun to be freed.
type EventRemovals struct{}

// RemoveTree moves the entry Dir/Name, which must be Ino, into the trash, with root's privileges.
// It can be freed from Due on. If that time has come, it cannot be undone. Repeating the command
// has no further effect.
//
// It fails with ENOENT if the entry is missing or another inode, ENOSPC beyond MaxRemovals,
// EEXIST if another name of the file is in the trash, EROFS on a mirror, and the error of View.RemovalObstacle.
type RemoveTree struct {
	Dir  cluster.Ino
	Name string
	Ino  cluster.Ino
	Path string
	Due  cluster.Time
	Keep []cluster.Ino // directories that the tree must not contain, such as the roots of exports
}

// UndoRemoval gives a removed tree the name Dir/Name. It fails with ENOENT if the removal is gone,
// ECONFLICT if it is being freed, EINVAL if it is a bin, EEXIST if the name is taken, and the
// errors of Create for Dir.
type UndoRemoval struct {
	Ino  cluster.Ino
	Dir  cluster.Ino
	Name string
	// MovesLinks lets the files that have several names follow the tree out of its quota tree, as in MoveTree.
	MovesLinks bool
}

// FreeRemoval deletes up to Max names of a removed tree, and finally the removal. It does nothing
// if that is gone. It fails with ECONFLICT before the removal is due, unless Early is set.
type FreeRemoval struct {
	Ino   cluster.Ino
	Max   uint32
	Early bool
	// DatesHolds frees the files of a bin as if they had been unlinked when the bin was made; see View.holds.
	DatesHolds bool
}

// RemovalObstacle returns why RemoveTree cannot remove the inode top, and the directory that is
// in its way. The error is EROFS if the tree overlaps a seal, EPERM if it contains a junction,
// ECONFLICT if it contains one of keep or a running restore, and ELOOP if those are too deep to tell.
func (v View) RemovalObstacle(top cluster.Ino, keep []cluster.Ino) (cluster.Ino, cluster.Errno) {
	return v.ObstacleBesides(top, keep, nil)
}

// ObstacleBesides returns what RemovalObstacle would return once some seals have ended.
func (v View) ObstacleBesides(top cluster.Ino, keep []cluster.Ino, ended []Seal) (cluster.Ino, cluster.Errno) {
	ignored := map[uint64]bool{}
	for _, s := range ended {
		ignored[s.ID] = true
	}
	a, _ := v.Inode(top)
	if s, _ := v.Seal(a.Seal); s.State.Active() && !ignored[s.ID] {
		return s.Dir, cluster.EROFS
	}
	if a.Type != cluster.TypeDirectory {
		return 0, cluster.OK
	}
	if v.ContainsJunction(top) {
		return top, cluster.EPERM
	}
	outside := map[cluster.Ino]bool{cluster.RootIno: true}
	refuse := func(dir cluster.Ino, errno cluster.Errno) cluster.Errno {
		for ; !outside[dir]; dir = a.Parent {
			if dir == top {
				return errno
			}
			if outside[dir] = true; len(outside) > maxKeepWork {
				return cluster.ELOOP
			}
			a, _ = v.Inode(dir)
		}
		return cluster.OK
	}
	for _, s := range v.Seals() {
		if s.State.Active() && !ignored[s.ID] {
			if errno := refuse(s.Dir, cluster.EROFS); errno != cluster.OK {
				return s.Dir, errno
			}
		}
	}
	keep = slices.Clip(keep)
	for _, r := range v.Restores() {
		if e, _ := v.Lookup(r.Dir, r.TempName()); r.State == Restoring {
			keep = append(keep, r.Dir, e.Ino)
		}
	}
	for _, dir := range keep {
		if errno := refuse(dir, cluster.ECONFLICT); errno != cluster.OK {
			return dir, errno
		}
	}
	return 0, cluster.OK
}

func applyRemoveTree(tx *fsm.Tx, _ *fsm.Envelope, c *RemoveTree, dst []byte) ([]byte, cluster.Errno) {
	v := View{Reader: tx}
	if old, taken := v.Removal(c.Ino); taken && old.Removed == tx.Time() && old.Path == c.Path {
		return dst, cluster.OK
	} else if taken {
		return dst, cluster.EEXIST
	}
	rec, _ := loadRecord(tx)
	dir, _ := loadInode(tx, c.Dir)
	e, ok := findDirent(tx, &rec, c.Dir, c.Name)
	if !ok || e.Ino != c.Ino || v.Removed(&dir.Attr) {
		return dst, cluster.ENOENT
	}
	if _, errno := v.RemovalObstacle(c.Ino, c.Keep); errno != cluster.OK {
		return dst, errno
	}
	trash := openTrash(tx, &rec)
	if trash.Entries >= MaxRemovals {
		return dst, cluster.ENOSPC
	}
	r := Removal{
		Ino: c.Ino, Path: c.Path, Removed: tx.Time(), Due: c.Due, Freeing: c.Due <= tx.Time(),
		ancestors: appendAncestors(nil, tx, c.Dir),
	}
	n := mustInode(tx, &e.Dirent)
	n.touch(tx)
	r.store(tx, &trash)
	tx.Publish(EventRemovals{})
	return dst, moveEntry(tx, &rec, &n, &dir, &e, &trash, removalName(c.Ino))
}

// moveEntry moves the entry e of from, which names n, to an unused name in to. It
// stores the three inodes, and leaves n in its quota tree.
func moveEntry(tx *fsm.Tx, rec *record, n, from *inode, e *slot, to *inode, name string) cluster.Errno {
	traceMove(tx, n, from, e.Name, to, name)
	deleteDirent(tx, from.Ino, e)
	from.Entries--
	to.Entries++
	if n.Type == cluster.TypeDirectory {
		from.Nlink--
		to.Nlink++
		n.Parent = to.Ino
		n.touch(tx)
	}
	from.modify(tx)
	to.modify(tx)
	storeInode(tx, n)
	storeInode(tx, from)
	storeInode(tx, to)
	return insertDirent(tx, rec, to.Ino, Dirent{Ino: n.Ino, Gen: n.Gen, Type: n.Type, Name: name})
}

func applyUndoRemoval(tx *fsm.Tx, _ *fsm.Envelope, c *UndoRemoval, dst []byte) ([]byte, cluster.Errno) {
	v := View{Reader: tx}
	r, ok := v.Removal(c.Ino)
	dir, _ := loadInode(tx, c.Dir)
	_, taken := v.Lookup(c.Dir, c.Name)
	switch {
	case !ok:
		return dst, cluster.ENOENT
	case r.Freeing:
		return dst, cluster.ECONFLICT
	case v.IsBin(&r):
		return dst, cluster.EINVAL
	case dir.Type != cluster.TypeDirectory || v.Removed(&dir.Attr):
		return dst, cluster.ESTALE
	case CheckName(c.Name) != cluster.OK:
		return dst, CheckName(c.Name)
	case taken:
		return dst, cluster.EEXIST
	case dir.Nlink >= maxLinks:
		return dst, cluster.EMLINK
	}
	rec, _ := loadRecord(tx)
	trash := openTrash(tx, &rec)
	e, _ := findDirent(tx, &rec, trash.Ino, removalName(c.Ino))
	n := mustInode(tx, &e.Dirent)
	n.raiseMoved(tx, r.Dir(), &dir)
	errno, old := moveEntry(tx, &rec, &n, &trash, &e, &dir, c.Name), n.quota.tree
	n.joinTree(tx, &dir)
	if c.MovesLinks {
		n.noteOrigin(tx, old)
	}
	r.forget(tx, &trash)
	return dst, errno
}

func applyFreeRemoval(tx *fsm.Tx, _ *fsm.Envelope, c *FreeRemoval, dst []byte) ([]byte, cluster.Errno) {
	r, ok := View{Reader: tx}.Removal(c.Ino)
	switch {
	case !ok:
		return dst, cluster.OK
	case !r.Freeing && !c.Early && tx.Time() < r.Due:
		return dst, cluster.ECONFLICT
	case !r.Freeing:
		r.Freeing = true
		tx.Publish(EventRemovals{})
	}
	rec, _ := loadRecord(tx)
	w := freeWalk{Removal: &r, tx: tx, rec: &rec, left: int(min(c.Max, maxFreeStep))}
	if c.DatesHolds && (View{Reader: tx}).IsBin(&r) {
		w.binnedAt = r.Removed
	}
	errno := w.step()
	if trash := openTrash(tx, &rec); w.done {
		r.forget(tx, &trash)
	} else {
		r.store(tx, &trash)
		trash.touch(tx)
		storeInode(tx, &trash)
	}
	return dst, errno
}

// A freeWalk is one step of deleting a removed tree, depth first. Everything that it has visited
// is gone, so it can begin any directory again, and the tree can have any depth.
type freeWalk struct {
	*Removal
	tx   *fsm.Tx
	rec  *record
	left int // entries and directories that it may still visit
	done bool

	binnedAt cluster.Time // for the files that lose their last name, or 0
}

func (w *freeWalk) step() (errno cluster.Errno) {
	for ; w.left > 0 && errno == cluster.OK && !w.done; w.left-- {
		dir, ok := loadInode(w.tx, w.cursor)
		switch {
		case !ok: // it has not begun, or a lifecycle rule has finished deleting the directory
			dir, _ = loadInode(w.tx, w.Ino)
			w.cursor, w.marks = w.Ino, nil
		case dir.Entries > 0:
			errno = w.empty(&dir)
			continue
		}
		switch {
		case dir.Entries > 0:
		case dir.Ino != w.Ino:
			w.cursor, w.marks = dir.Parent, w.marks[:max(0, len(w.marks)-1)]
		default:
			trash := openTrash(w.tx, w.rec)
			errno, w.done = w.remove(&trash, removalName(w.Ino), &dir), true
		}
	}
	return errno
}

// empty removes the entries of dir, until it must descend into one.
func (w *freeWalk) empty(dir *inode) (errno cluster.Errno) {
	if len(w.marks) == 0 {
		w.marks = []uint64{0}
	}
	mark := &w.marks[len(w.marks)-1]
	if eof := ascendDirents(w.tx, dir.Ino, *mark, func(e *Dirent) bool {
		*mark = e.Cookie - 1
		n := mustInode(w.tx, e)
		if n.Entries > 0 {
			w.cursor, w.marks = n.Ino, append(w.marks[max(0, len(w.marks)+1-maxFreeMarks):], 0)
			return false
		}
		errno = w.remove(dir, e.Name, &n)
		w.left--
		return errno == cluster.OK && w.left > 1
	}); eof {
		*mark = 0 // a lifecycle rule may have renamed an entry to before the mark
	}
	return errno
}

func (w *freeWalk) remove(dir *inode, name string, n *inode) cluster.Errno {
	if w.Freed.Inodes++; n.Type == cluster.TypeRegular && n.Nlink == 1 {
		w.Freed.Bytes += n.Used
		n.binnedAt = w.binnedAt
		if delegated(w.tx, n.Ino, 0) { // the delegation would keep the file alive
			w.tx.Publish(EventRecall{Ino: n.Ino})
		}
	}
	if n.Type != cluster.TypeDirectory && n.Nlink > 1 {
		n.quota.binned = max(n.quota.binned, 1) - 1 // stored below, with Nlink
	}
	e, _ := findDirent(w.tx, w.rec, dir.Ino, name)
	if !n.discarded {
		return removeEntry(w.tx, dir, &e, n)
	}
	n.discarded = false // it is in a bin, and refuses every change
	return discardName(w.tx, dir, name, n)
}
