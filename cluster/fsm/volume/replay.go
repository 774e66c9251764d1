package volume

import (
	"path"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm"
	"github.com/hawserfs/hawser/cluster/fsm/codec"
)

// This file holds the commands that no node proposes any more. Old logs have them, so their
// encodings and their effects must not change.
//
// Old logs also lack flags that every proposer now sets wherever they apply, such as Create.Level2,
// SetAttr.VisibleMode, Rename.Dated, Punch.CountReserved and Conversion.KeepsRivals. A command without
// its flag follows the old rule. Each of those rules differs by one condition, which stays in the handler.

// AdvanceRestore is the predecessor of StepRestore. Its bound omits the records that it skips.
type AdvanceRestore struct {
	ID uint64
}

// Kind returns KindAdvanceRestore.
func (AdvanceRestore) Kind() fsm.Kind { return KindAdvanceRestore }

// AppendTo appends the command's encoding to dst.
func (c AdvanceRestore) AppendTo(dst []byte) []byte { return codec.AppendUvarint(dst, c.ID) }

func (c *AdvanceRestore) decode(d *codec.Dec) { c.ID = d.Uvarint() }

func applyAdvanceRestore(tx *fsm.Tx, _ *fsm.Envelope, c *AdvanceRestore, dst []byte) ([]byte, cluster.Errno) {
	return dst, advanceRestore(tx, c.ID, nil)
}

// SetSnapshotSchedule is the predecessor of SwapSnapshotSchedule. It replaces any schedule.
type SetSnapshotSchedule struct {
	Schedule SnapshotSchedule
}

// Kind returns KindSetSnapshotSchedule.
func (SetSnapshotSchedule) Kind() fsm.Kind { return KindSetSnapshotSchedule }

// AppendTo appends the command's encoding to dst.
func (c SetSnapshotSchedule) AppendTo(dst []byte) []byte { return appendSchedule(dst, c.Schedule) }

func (c *SetSnapshotSchedule) decode(d *codec.Dec) { c.Schedule = decodeSchedule(d) }

func applySetSnapshotSchedule(tx *fsm.Tx, _ *fsm.Envelope, c *SetSnapshotSchedule, dst []byte) ([]byte, cluster.Errno) {
	return dst, replaceSchedule(tx, c.Schedule)
}

// PurgeFiles is the predecessor of DeleteEntries for purge rules, and keeps no record of its deletions.
// It removes the Files that are still at their paths and that preparePurge accepts, and skips the others.
// It fails with ECONFLICT unless Fence holds.
type PurgeFiles struct {
	Fence  JobFence
	Before cluster.Time
	Files  []PurgeFile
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
