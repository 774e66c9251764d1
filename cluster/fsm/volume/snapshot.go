package volume

import (
	"bytes"
	"math"
	"slices"
	"strings"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm"
	"github.com/hawserfs/hawser/cluster/fsm/codec"
	"github.com/hawserfs/hawser/internal/period"
)

// MaxSnapshots is the limit per volume. As many again can await their sweep.
const MaxSnapshots = 1024

// The bounds of one SweepSnapshot. They must not change: logs replay with them.
const (
	sweepVersions = 512
	sweepBytes    = 4 << 20
)

// A SnapshotID numbers a volume's snapshots from 1, in order of creation. It is never reused.
type SnapshotID = cluster.SnapshotID

// afterSnapshots is greater than the ID of any snapshot.
const afterSnapshots SnapshotID = math.MaxUint32

// A Snapshot is an immutable copy of a volume's files.
type Snapshot struct {
	ID      SnapshotID
	Name    string
	Created cluster.Time
	Index   uint64        // of the command that created it
	Period  period.Period // of the schedule that created it and will delete it
	Usage   Usage         // of the volume at that time
	// Deleting means that it is unreadable, and SweepSnapshot is freeing its space.
	Deleting bool
	Swept    uint64 // old versions that the sweep has visited

	nextIno cluster.Ino
	cursor  string // the index key at which the sweep resumes
}

func (s *Snapshot) horizon() horizon { return horizon{s.ID, s.nextIno} }

// MayHave reports whether an inode is older than s.
func (s *Snapshot) MayHave(ino cluster.Ino) bool { return ino < s.nextIno }

// The names of the snapshots that jobs keep for themselves have this prefix or this suffix.
const (
	BackupSnapshotPrefix = "hawser-backup-"
	CloneSnapshotSuffix  = "+clone" // of a Kubernetes claim
)

// Internal reports whether a job keeps s for itself, so that it is not meant for users.
func (s *Snapshot) Internal() bool {
	isClone := strings.HasPrefix(s.Name, "csi-") && strings.HasSuffix(s.Name, CloneSnapshotSuffix)
	return isClone || strings.HasPrefix(s.Name, BackupSnapshotPrefix)
}

// EventSnapshots reports a change to the snapshots, their schedule or a restore.
type EventSnapshots struct{}

// CreateSnapshot takes a snapshot, and returns its ID for DecodeID. Repeating it with the
// same envelope time returns the same snapshot. It fails with the errors of CheckName,
// EEXIST, or ENOSPC beyond MaxSnapshots.
type CreateSnapshot struct {
	Name string
}

// DeleteSnapshot makes a snapshot unreadable and frees its name. It does nothing if the
// snapshot does not exist, and fails with ECONFLICT while a restore reads from it or it is pinned.
type DeleteSnapshot struct {
	ID SnapshotID
}

// SweepSnapshot takes one bounded step in freeing what only a deleted snapshot needed.
// The last step removes its record. It does nothing for any other snapshot.
type SweepSnapshot struct {
	ID SnapshotID
}

func applyCreateSnapshot(tx *fsm.Tx, _ *fsm.Envelope, c *CreateSnapshot, dst []byte) ([]byte, cluster.Errno) {
	if errno := CheckName(c.Name); errno != cluster.OK {
		return dst, errno
	}
	if s, ok := (View{Reader: tx}).SnapshotNamed(c.Name); ok {
		if s.Created != tx.Time() {
			return dst, cluster.EEXIST
		}
		return codec.AppendUvarint(dst, uint64(s.ID)), cluster.OK
	}
	id, errno := createSnapshot(tx, c.Name, period.Manual)
	return codec.AppendUvarint(dst, uint64(id)), errno
}

func createSnapshot(tx *fsm.Tx, name string, p period.Period) (SnapshotID, cluster.Errno) {
	rec, ok := loadRecord(tx)
	if !ok {
		return 0, cluster.ESTALE
	}
	v, head := View{Reader: tx}, loadSnapshotHead(tx)
	if m, ok := v.Mirror(); ok && !m.Complete() {
		return 0, cluster.EAGAIN
	}
	if len(v.Snapshots()) >= MaxSnapshots || len(v.DeletingSnapshots()) >= MaxSnapshots || head.lastID+1 == afterSnapshots {
		return 0, cluster.ENOSPC
	}
	s := Snapshot{ID: head.lastID + 1, Name: name, Created: tx.Time(), Index: tx.Index(), Period: p, Usage: v.Usage(), nextIno: rec.NextIno}
	storeSnapshot(tx, &s)
	tx.Set(snapshotNameKey(name), snapshotKey(s.ID))
	storeSnapshotHead(tx, s.horizon(), s.ID)
	return s.ID, cluster.OK
}

func applyDeleteSnapshot(tx *fsm.Tx, _ *fsm.Envelope, c *DeleteSnapshot, dst []byte) ([]byte, cluster.Errno) {
	if s, ok := (View{Reader: tx}).Snapshot(c.ID); ok && !deleteSnapshot(tx, &s) {
		return dst, cluster.ECONFLICT
	}
	return dst, cluster.OK
}

// deleteSnapshot marks s as deleted, or returns false if a restore reads from it or it is pinned.
func deleteSnapshot(tx *fsm.Tx, s *Snapshot) bool {
	v, head := View{Reader: tx}, loadSnapshotHead(tx)
	if isPinned(tx, s.ID) || slices.ContainsFunc(v.Restores(), func(r Restore) bool { return r.Snapshot == s.ID && r.State == Restoring }) {
		return false
	}
	s.Deleting, s.cursor = true, string(appendDeathKey(nil, s.ID, nil))
	storeSnapshot(tx, s)
	tx.Delete(snapshotNameKey(s.Name))
	if head.newest.id == s.ID {
		head.newest, _ = v.neighbours(s.ID)
	}
	storeSnapshotHead(tx, head.newest, head.lastID)
	return true
}

// neighbours returns the readable snapshots before and after a deleted one.
func (v View) neighbours(id SnapshotID) (previous horizon, next SnapshotID) {
	for _, s := range v.Snapshots() {
		if s.ID > id {
			return previous, s.ID
		}
		previous = s.horizon()
	}
	return previous, afterSnapshots
}

// applySweepSnapshot visits the versions that died between the snapshot and the next
// readable one. If any snapshot still needs such a version, the previous one does, and
// its own sweep will visit the version again.
func applySweepSnapshot(tx *fsm.Tx, _ *fsm.Envelope, c *SweepSnapshot, dst []byte) ([]byte, cluster.Errno) {
	s, ok := loadSnapshot(tx, snapshotKey(c.ID))
	if !ok || !s.Deleting {
		return dst, cluster.OK
	}
	previous, next := View{Reader: tx}.neighbours(s.ID)
	var led ledger
	led.begin(tx, cluster.Class{})
	var stored, val, resume []byte
	var swept []cluster.Ino
	visited, size := 0, 0
	tx.Ascend([]byte(s.cursor), appendDeathKey(nil, next, nil), func(indexKey, _ []byte) bool {
		if visited == sweepVersions || size >= sweepBytes {
			resume = bytes.Clone(indexKey)
			return false
		}
		key, death, valid := parseDeathKey(indexKey)
		stored = appendHistoryKey(stored[:0], key, death)
		if val, ok = tx.Get(val[:0], stored); !ok || !valid {
			damaged("an old version in snapshot", uint64(death))
		}
		visited, size = visited+1, size+len(val)
		if !previous.covers(key, val) {
			countVersion(tx, &led, key, val, -1)
			tx.Waste(stored, len(val))
			tx.Delete(stored)
			if key[0] == prefixInode {
				swept = append(swept, keyIno(key))
			}
			tx.Delete(indexKey)
		}
		return true
	})
	for _, ino := range swept {
		sweepTrace(tx, ino)
	}
	if resume == nil {
		tx.Delete(snapshotKey(s.ID))
		tx.Publish(EventSnapshots{})
	} else {
		s.cursor, s.Swept = string(resume), s.Swept+uint64(visited)
		storeSnapshot(tx, &s)
	}
	return dst, led.settle()
}

// SnapshotSteps returns the next command of each unfinished deletion and restore. Any
// node may propose them, any number of times.
func (v View) SnapshotSteps() (steps []fsm.Body) {
	for _, s := range v.DeletingSnapshots() {
		steps = append(steps, SweepSnapshot{ID: s.ID})
	}
	for _, r := range v.Restores() {
		if r.unfinished() {
			steps = append(steps, StepRestore{ID: r.ID})
		}
	}
	return steps
}
