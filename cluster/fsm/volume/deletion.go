package volume

import (
	"context"
	"path"
	"slices"
	"strings"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm"
)

// These limits must not change: logs replay with them.
const (
	MaxDoomedEntries = 64       // in one command
	MaxDoomedBytes   = 32 << 10 // of their paths together
)

// A DeletionCause is a kind of job that deletes. The numbers are stored.
type DeletionCause uint8

// The causes of deletions.
const (
	CauseMigration DeletionCause = iota + 1
	CausePurge
	CauseLifecycle
	CauseImport
	lastCause = CauseImport
)

// FeatureImportDeletions covers CauseImport.
var FeatureImportDeletions = fsm.Feature{Name: "the trash and the record of an import's deletions", Level: cluster.Level12}

// DeletionCauses lists every cause.
var DeletionCauses = [...]DeletionCause{CauseMigration, CausePurge, CauseLifecycle, CauseImport}

func (c DeletionCause) valid() bool { return c >= CauseMigration && c <= lastCause }

// A DoomedEntry is a name that a job has decided to delete.
type DoomedEntry struct {
	Path string // below the job's tree, as "a/b"
	Ino  cluster.Ino
	// Dir is the directory that must hold the name. Except for a lifecycle rule, 0 means any.
	Dir cluster.Ino
	// Fingerprint, if not 0, lets View.WasDeleted recognize the entry.
	Fingerprint uint64
}

func (e *DoomedEntry) hasValidPath() bool {
	return !slices.ContainsFunc(strings.Split(e.Path, "/"), func(name string) bool { return CheckName(name) != cluster.OK })
}

// DeletionTerms are the parameters of the conditions of DeleteEntries.
type DeletionTerms struct {
	Version   uint64       // if not 0, the version that the job's record must have
	Overwrite bool         // for a migration, as in Migrate
	Before    cluster.Time // for a purge rule, the bound of LastUse; for a lifecycle rule, ReclaimUnit.Written
}

// DeleteEntries deletes entries of a job's tree with root's privileges, and adds each to the
// record of deletions. With Trash, it moves them into a bin instead; see bin.go. Writes to a file
// that has lost its only name fail with EROFS. The command skips an entry that does not meet the
// conditions of its Cause, so it can be repeated:
//
//   - For a migration, the entry is at its path, and is an intact copy or Overwrite is set. A
//     directory is empty, and no client has a file open for writing.
//   - For a purge rule, Root is at Path, and the entry is a regular file that is at its path, has a
//     LastUse before Before, and is not Pinned. A file that has been sealed stays, because its reads were
//     not recorded then. The command sets its access time instead, so that its age begins again.
//   - For an import, Batch is the number of its ImportPass, and the conditions are those of PruneImport.
//     The tree may be in SealRefreshing.
//   - For a lifecycle rule, the entry is a detached unit in its Dir. Without Trash it is only
//     recorded, and ReclaimUnit removes it. With Trash, the command fails with ENOTEMPTY if the
//     unit has a writer or was written after Before.
//
// It fails with ECONFLICT unless Fence holds, with ENOSPC if the trash is full, and with EPERM if the
// job's deletions are paused. A pause does not stop a unit, whose deletion has begun already.
type DeleteEntries struct {
	Fence         SpecFence
	Cause         DeletionCause
	Title, Reason string // for the record
	Root          cluster.Ino
	Path          string       // of Root: "" for the volume's root, or "/a/b"
	Trash         cluster.Time // how long the deletions can be undone at least
	Batch         uint64       // the job's bin is used again as long as this stays the same
	DeletionTerms
	Entries []DoomedEntry
	// UnitSize, if not zero, is the size of a large unit. The job has just checked the unit with
	// View.SizeOfWholeUnit, and the command does not walk it.
	UnitSize Usage
	// SparesSeals makes a migration or a purge rule skip the entries that a seal has yet to mark.
	SparesSeals bool
	// FreesQuota keeps what goes into the bin from counting against quotas.
	FreesQuota bool
}

// deletionGrowth refuses only deletions into a bin, which add names and free nothing.
func deletionGrowth(_ View, body []byte) growth {
	return refusedIf(decodeBody[DeleteEntries](body).Trash > 0)
}

// A deleter is the state of a running DeleteEntries.
type deleter struct {
	*DeleteEntries
	tx  *fsm.Tx
	job uint64
}

func applyDeleteEntries(tx *fsm.Tx, _ *fsm.Envelope, c *DeleteEntries, dst []byte) ([]byte, cluster.Errno) {
	j, ok := View{Reader: tx}.Job(c.Fence.JobKey)
	switch {
	case !ok || j.SpecFence() != c.Fence || c.Version != 0 && c.Version != j.Version:
		return dst, cluster.ECONFLICT
	case !c.Cause.valid() || c.Trash < 0 || c.Cause == CauseLifecycle && len(c.Entries) > 1:
		return dst, cluster.EINVAL
	case c.Cause != CauseLifecycle && loadGuard(tx, j.ID).Paused:
		return dst, cluster.EPERM
	case c.Cause == CausePurge && (View{Reader: tx}).DirAt(c.Path) != c.Root:
		return dst, cluster.OK
	}
	d := deleter{c, tx, j.ID}
	for i := range c.Entries {
		e := &c.Entries[i]
		if !e.hasValidPath() {
			return dst, cluster.EINVAL
		}
		deleteOne := d.deleteName
		if c.Cause == CauseLifecycle {
			deleteOne = d.deleteUnit
		}
		if errno := deleteOne(e); errno != cluster.OK {
			return dst, errno
		}
	}
	return dst, cluster.OK
}

// InodeBelow returns the inode at a path below a directory, or 0. It follows no symbolic links.
func (v View) InodeBelow(dir cluster.Ino, below string) cluster.Ino {
	for name := range strings.FieldsFuncSeq(below, func(r rune) bool { return r == '/' }) {
		e, ok := v.Lookup(dir, name)
		if !ok {
			return 0
		}
		dir = e.Ino
	}
	return dir
}

// deleteName deletes a file or an empty directory.
func (d *deleter) deleteName(e *DoomedEntry) cluster.Errno {
	tx, v := d.tx, View{Reader: d.tx}
	parent, name := path.Split(e.Path)
	dir := d.load(v.InodeBelow(d.Root, parent))
	n := childInode(tx, dir.Ino, name)
	n.pruning = dir.pruning
	if n.Ino == 0 || n.Ino != e.Ino || e.Dir != 0 && e.Dir != dir.Ino || v.Removed(&dir.Attr) {
		return cluster.OK
	}
	if !d.mayDelete(&dir, &n, e.Path) {
		return cluster.OK
	}
	size := Usage{}.WithName(&n.Attr)
	d.record(e, &n, size)
	if d.Trash > 0 {
		return d.moveToBin(e, dir.Ino, name, size)
	}
	return discardName(tx, &dir, name, &n)
}

// load returns an inode that the command may change, or one with Ino 0.
func (d *deleter) load(ino cluster.Ino) inode {
	n, _ := loadInode(d.tx, ino)
	n.pruning = d.Cause == CauseImport
	return n
}

// mayDelete reports whether n, which is an entry of dir and at a path below Root, meets the conditions of the cause.
func (d *deleter) mayDelete(dir, n *inode, below string) bool {
	v := View{Reader: d.tx}
	switch {
	case d.Cause == CauseImport:
		pass := ImportPass{Root: d.Root, Number: d.Batch}
		return !v.ContainsJunction(n.Ino) && pass.mayPrune(d.tx, n, below)
	case d.SparesSeals && v.InSealedTree(dir.Ino):
		return false
	case d.Cause == CausePurge:
		return preparePurge(d.tx, dir, n, d.Before)
	}
	return d.mayPrune(dir, n)
}

// mayPrune reports whether a migration may delete n, which is an entry of dir.
func (d *deleter) mayPrune(dir, n *inode) bool {
	v := View{Reader: d.tx}
	return (n.intact() || d.Overwrite) && n.Entries == 0 && !v.Immutable(dir.Ino) && !v.Immutable(n.Ino) &&
		!v.ContainsJunction(n.Ino) && !awaitWriters(d.tx, n.Ino)
}

// discardName removes a name of n. Its other names stay as idle and as intact as they were.
func discardName(tx *fsm.Tx, dir *inode, name string, n *inode) cluster.Errno {
	rec, _ := loadRecord(tx)
	e, _ := findDirent(tx, &rec, dir.Ino, name)
	changed, intact := n.Ctime, n.intact()
	errno := removeEntry(tx, dir, &e, n)
	if n.Nlink == 0 && n.Type != cluster.TypeRegular {
		return errno // the inode is gone
	}
	n.discarded = n.Nlink == 0
	if !n.discarded {
		n.Ctime = changed
	}
	if intact {
		n.copied.change = n.Change
	}
	storeInode(tx, n)
	return errno
}

// deleteUnit records a detached unit, and moves it into the bin if there is one.
func (d *deleter) deleteUnit(e *DoomedEntry) cluster.Errno {
	v, name := View{Reader: d.tx}, DetachedName(e.Ino)
	n := childInode(d.tx, e.Dir, name)
	if n.Ino == 0 || n.Ino != e.Ino {
		return cluster.OK
	}
	if last, ok := v.deletionOf(e.Fingerprint); ok && last.Ino == e.Ino && d.Trash == 0 {
		return cluster.OK // the job resumes the deletion
	}
	size, written := d.sizeOfUnit(e.Ino)
	if d.Trash > 0 && (written < 0 || written > d.Before) {
		return cluster.ENOTEMPTY
	}
	d.record(e, &n, size)
	if d.Trash == 0 {
		return cluster.OK
	}
	return d.moveToBin(e, e.Dir, name, size)
}

// sizeOfUnit is like SizeOfWholeUnit, but stops at MaxUnitInodes.
func (v View) sizeOfUnit(root cluster.Ino) (size Usage, written cluster.Time) {
	return measureUnit(func(visit func(string, *cluster.Attr)) Unit { return v.Unit(root, visit) })
}

// sizeOfUnit is View.sizeOfUnit, unless the job has measured the unit.
func (d *deleter) sizeOfUnit(root cluster.Ino) (size Usage, written cluster.Time) {
	v := View{Reader: d.tx}
	switch {
	case d.UnitSize == Usage{}:
		return v.sizeOfUnit(root)
	case v.holdsSealOrJunction(root):
		return d.UnitSize, -1
	}
	return d.UnitSize, d.Before
}

// SizeOfWholeUnit adds up the names in a unit. It also returns when anything but a directory was last
// written there, or -1 if the unit is not idle or ctx has ended.
func (v View) SizeOfWholeUnit(ctx context.Context, root cluster.Ino) (size Usage, written cluster.Time) {
	return measureUnit(func(visit func(string, *cluster.Attr)) Unit { return v.WholeUnit(ctx, root, visit) })
}

func measureUnit(walk func(visit func(string, *cluster.Attr)) Unit) (size Usage, written cluster.Time) {
	u := walk(func(_ string, a *cluster.Attr) {
		size = size.WithName(a)
		if a.Type != cluster.TypeDirectory {
			written = max(written, lastWritten(a))
		}
	})
	if !u.idle() {
		written = -1
	}
	return size, written
}

func (d *deleter) record(e *DoomedEntry, n *inode, size Usage) {
	r := Deletion{
		Time: d.tx.Time(), Cause: d.Cause, Title: d.Title, Reason: d.Reason, Path: d.Path + "/" + e.Path,
		Ino: n.Ino, Type: n.Type, UID: n.UID, Size: size, fingerprint: e.Fingerprint,
	}
	if d.Trash > 0 {
		r.UndoUntil = r.Time + d.Trash
	}
	recordDeletion(d.tx, &r)
}
