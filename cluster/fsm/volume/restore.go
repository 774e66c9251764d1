package volume

import (
	"cmp"
	"fmt"
	"path"
	"slices"
	"strings"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm"
	"github.com/hawserfs/hawser/cluster/fsm/codec"
)

// The limits of restores.
const (
	MaxRestores     = 64   // records per volume; a new restore replaces the oldest finished one
	MaxRestoreDepth = 2048 // levels of directories
	MaxRestorePath  = 4096 // bytes in BeginRestore.Path
)

// A RestoreState is the stage of a Restore. The numbers are stored.
type RestoreState uint8

// The stages of a restore.
const (
	Restoring RestoreState = iota + 1
	Restored
	RestoreFailed
	RestoreCancelled
)

// BeginRestore starts to copy the file or tree Source of a snapshot to the new entry
// Dir/Name, with root's privileges. The copy shares the snapshot's blobs. The command
// returns the restore's ID for DecodeID, also when repeated with the same envelope time.
//
// It fails with ENOENT if the snapshot or Source is missing, the errors of Create for the
// destination, or ENOSPC if MaxRestores are unfinished.
type BeginRestore struct {
	Snapshot SnapshotID
	Source   cluster.Ino
	Dir      cluster.Ino
	Name     string
	Path     string // of the destination, for display
}

// CancelRestore stops a restore, if it is running.
type CancelRestore struct {
	ID uint64
}

// A Restore is the progress of a BeginRestore. The copy is built under TempName and renamed
// when it is complete. If the restore is cancelled, the partial copy stays there; see also freeCopy.
type Restore struct {
	BeginRestore
	ID    uint64 // the index of its BeginRestore
	Begun cluster.Time
	State RestoreState
	// Errno is the reason for RestoreFailed: for example EDQUOT, EEXIST if Name was taken
	// meanwhile, ELOOP beyond MaxRestoreDepth, or ECONFLICT if a client changed the partial copy.
	Errno cluster.Errno

	Files, Dirs, Bytes uint64 // copied so far

	walk     []restoreLevel
	hasLinks bool // it has records under snapshotLinks
}

// TempName returns the name of the partial copy in Dir.
func (r *Restore) TempName() string { return fmt.Sprintf(".hawser-restore-%d", r.ID) }

func (r *Restore) unfinished() bool { return r.State == Restoring || r.hasLinks }

func restoreKey(id uint64) []byte {
	return codec.AppendUint64([]byte{prefixSnapshot, snapshotRestores}, id)
}

func restoreLinkKey(id uint64, source cluster.Ino) []byte {
	return codec.AppendUint64(codec.AppendUint64([]byte{prefixSnapshot, snapshotLinks}, id), uint64(source))
}

func storeRestore(tx *fsm.Tx, r *Restore) {
	tx.Set(restoreKey(r.ID), appendRestore(nil, r))
	tx.Publish(EventSnapshots{})
}

// Restore returns a restore, and whether its record exists.
func (v View) Restore(id uint64) (Restore, bool) {
	val, ok := v.Get(nil, restoreKey(id))
	if !ok {
		return Restore{}, false
	}
	return mustParse(parseRestore, val), true
}

// Restores returns the running and recent restores, oldest first.
func (v View) Restores() (all []Restore) {
	eachSnapshotKey(v.Reader, snapshotRestores, func(_, val []byte) { all = append(all, mustParse(parseRestore, val)) })
	return all
}

func applyBeginRestore(tx *fsm.Tx, _ *fsm.Envelope, c *BeginRestore, dst []byte) ([]byte, cluster.Errno) {
	refuseOnMirror(tx)
	v := View{Reader: tx}
	all := v.Restores()
	for _, r := range all {
		if r.BeginRestore == *c && r.Begun == tx.Time() {
			return codec.AppendUvarint(dst, r.ID), cluster.OK
		}
		if r.State == Restoring && r.Dir == c.Dir && r.Name == c.Name {
			return dst, cluster.EEXIST
		}
	}
	from, err := v.At(c.Snapshot)
	if err != nil {
		return dst, cluster.ENOENT
	}
	if _, errno := searchDir(tx, c.Dir, &cluster.Cred{}, c.Name); errno != cluster.OK {
		return dst, errno
	}
	if _, exists := v.Lookup(c.Dir, c.Name); exists {
		return dst, cluster.EEXIST
	}
	if len(all) >= MaxRestores {
		i := slices.IndexFunc(all, func(r Restore) bool { return !r.unfinished() })
		if i < 0 {
			return dst, cluster.ENOSPC
		}
		tx.Delete(restoreKey(all[i].ID))
	}
	w := restoreWalk{BeginRestore: *c, ID: tx.Index(), Begun: tx.Time(), State: Restoring, tx: tx, from: from.View}
	if errno := w.enter(c.Source, c.Dir, w.TempName()); errno != cluster.OK {
		return dst, errno
	}
	storeRestore(tx, &w.Restore)
	return codec.AppendUvarint(dst, w.ID), cluster.OK
}

func advanceRestore(tx *fsm.Tx, id uint64, scan *restoreScan) cluster.Errno {
	v := View{Reader: tx}
	r, ok := v.Restore(id)
	switch {
	case !ok || !r.unfinished():
		return cluster.OK
	case r.State != Restoring:
		_, r.hasLinks = tx.DeleteRange(restoreLinkKey(r.ID, 0), restoreLinkKey(r.ID+1, 0), restoreLinksStep)
	default:
		if scan != nil {
			v.Reader = scan
		}
		from, err := v.At(r.Snapshot)
		if err != nil {
			return cluster.EINTERNAL // deleteSnapshot prevents this
		}
		w := restoreWalk{Restore: r, tx: tx, from: from.View, scan: scan}
		if errno := w.step(); errno == cluster.OK {
			r = w.Restore
		} else {
			tx.Rollback()
			partial := r.walk[0].target
			r.State, r.Errno, r.walk = RestoreFailed, errno, nil
			r.freeCopy(tx, partial)
		}
	}
	storeRestore(tx, &r)
	return cluster.OK
}

// freeCopy moves the partial copy of a failed restore into the trash, to be freed at once. It keeps one
// that a client has changed, because that may hold the client's data, and one that cannot be removed.
func (r *Restore) freeCopy(tx *fsm.Tx, partial cluster.Ino) {
	if r.Errno == cluster.ECONFLICT || !level12Rules(tx) {
		return
	}
	_, dir, _ := strings.Cut(strings.TrimPrefix(path.Dir(r.Path), "/"), "/") // without the volume's name
	c := RemoveTree{Dir: r.Dir, Name: r.TempName(), Ino: partial, Path: path.Join("/", dir, r.TempName())}
	storeRestore(tx, r) // a running restore is an obstacle
	if _, errno := applyRemoveTree(tx, tx.Envelope(), &c, nil); cmp.Or(tx.Refusal(), errno) != cluster.OK {
		tx.Rollback()
	}
}

func applyCancelRestore(tx *fsm.Tx, _ *fsm.Envelope, c *CancelRestore, dst []byte) ([]byte, cluster.Errno) {
	if r, ok := (View{Reader: tx}).Restore(c.ID); ok && r.State == Restoring {
		r.State, r.walk = RestoreCancelled, nil
		storeRestore(tx, &r)
	}
	return dst, cluster.OK
}
