package volume

import (
	"bytes"
	"math"
	"slices"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm"
	"github.com/hawserfs/hawser/cluster/fsm/codec"
)

// The bounds of one StepMirror. They must not change: logs replay with them.
const (
	mirrorStepCost  = 1024 // see Update.cost
	mirrorStepBytes = 4 << 20
)

var (
	mirrorKey    = []byte{prefixMirror, 'm'}
	stagedPrefix = []byte{prefixMirror, 's'} // phase sequence
	stagedEnd    = []byte{prefixMirror, 's' + 1}
)

// A MirrorPoint identifies a backup.
type MirrorPoint struct {
	Chain, Number uint64
	Time          cluster.Time
}

// A Mirror is the state of a read-only volume that is being restored from backups. It has
// the inode numbers and cookies of its source. The updates that lead to the next backup are
// staged in full, with their data, before a switch applies them. A switch can therefore
// always finish without the backup.
type Mirror struct {
	At     MirrorPoint // the last backup that it has reached; zero if none
	Staged uint64      // number of updates
	Switch uint64      // the index at which the current switch began; 0 if none

	cursor string // the key at which a switch or a discard resumes
}

// Complete reports whether the files are exactly those of the backup At.
func (m Mirror) Complete() bool { return m.At.Number != 0 && m.Switch == 0 }

// EventMirror reports that the volume has become a mirror, or has been promoted.
type EventMirror struct{}

// BeginMirror makes a volume a mirror, and stores the job that will fill it. It fails with
// ENOTEMPTY if the volume has ever had a file, or has a snapshot, seal or quota.
type BeginMirror struct {
	HashKey  [16]byte // of the source
	Job      PutJob
	OneOrder bool // of the source; see Format
}

// StageUpdates adds to the next switch. Its blobs follow the rules of CommitExtents. Until
// the first switch no file has a name, so the contents of inodes are applied at once. If that
// would replace too many extents, they and all later ones wait for the switch too.
type StageUpdates struct {
	Fence   JobFence
	Updates []Update
	// SharesBlobs lets several of the updates name one blob, unless that is in a remote.
	SharesBlobs bool
}

// A MirrorAction is what a StepMirror does.
type MirrorAction uint8

// Repeat MirrorSwitch and MirrorDiscard until nothing is staged.
const (
	MirrorSwitch  MirrorAction = iota // apply staged updates
	MirrorDiscard                     // drop staged updates
	MirrorPromote                     // make a complete mirror an ordinary volume
)

// StepMirror takes one bounded step. It fails with ECONFLICT if its fence does not hold,
// or another action is unfinished.
type StepMirror struct {
	Fence  JobFence
	Action MirrorAction
	To     MirrorPoint // of MirrorSwitch
}

// Mirror returns the volume's state as a mirror, and whether it is one.
func (v View) Mirror() (Mirror, bool) {
	val, ok := v.Get(nil, mirrorKey)
	if !ok {
		return Mirror{}, false
	}
	m, ok := parseMirror(val)
	if !ok {
		damaged("the mirror with length", uint64(len(val)))
	}
	return m, true
}

// Switching reports whether an unfinished switch has changed the inode with attributes a.
func (v View) Switching(a *cluster.Attr) bool {
	m, _ := v.Mirror()
	return m.Switch != 0 && a.Change >= m.Switch
}

// Identity returns the volume's cookie key and creation time, which together are unique.
func (v View) Identity() (hashKey [16]byte, created cluster.Time) {
	rec, _ := loadRecord(v.Reader)
	return rec.HashKey, rec.Created
}

// InodesFrom calls fn for the inodes from first on, in order, until it returns false.
func (v View) InodesFrom(first cluster.Ino, fn func(cluster.Attr) bool) {
	v.Ascend(appendInodeKey(nil, first), []byte{prefixInode + 1}, func(key, val []byte) bool {
		n, err := decodeInode(val)
		if err != nil {
			damaged("inode", uint64(keyIno(key)))
		}
		return fn(n.Attr)
	})
}

func isMirror(r fsm.Reader) bool {
	_, ok := r.Get(nil, mirrorKey)
	return ok
}

// refuseOnMirror fails any command but a mirror's own with EROFS.
func refuseOnMirror(tx *fsm.Tx) {
	if k := tx.Kind(); k != KindStageUpdates && k != KindStepMirror && len(tx.Memoized(mirrorKey)) > 0 {
		tx.Refuse(cluster.EROFS)
	}
}

func applyBeginMirror(tx *fsm.Tx, env *fsm.Envelope, c *BeginMirror, dst []byte) ([]byte, cluster.Errno) {
	v := View{Reader: tx}
	rec, _ := loadRecord(tx)
	if !isMirror(tx) || rec.HashKey != c.HashKey {
		root, _ := loadInode(tx, cluster.RootIno)
		if isMirror(tx) || rec.NextIno != cluster.RootIno+1 || root.quota.tree != 0 || len(v.Snapshots())+len(v.Seals()) > 0 {
			return dst, cluster.ENOTEMPTY
		}
		rec.HashKey, rec.OneOrder = c.HashKey, c.OneOrder
		storeRecord(tx, &rec)
		tx.Set(mirrorKey, appendMirror(nil, &Mirror{}))
		tx.Publish(EventMirror{})
	}
	return applyPutJob(tx, env, &c.Job, dst)
}

func applyStageUpdates(tx *fsm.Tx, env *fsm.Envelope, c *StageUpdates, dst []byte) ([]byte, cluster.Errno) {
	m, ok := View{Reader: tx}.Mirror()
	if !ok || !c.Fence.holds(tx) || m.cursor != "" {
		return dst, cluster.ECONFLICT
	}
	w, _ := tx.Writer(env.Writer)
	budget := mirrorStepCost // for the extents that updates replace
	switch {
	case m.At.Number != 0 || hasStagedContents(tx):
		budget = 0
	case !level6Rules(tx):
		budget = math.MaxInt
	}
	var committed []NewBlob // that later updates may share
	for i := range c.Updates {
		u := &c.Updates[i]
		if w.ID == 0 || !u.valid(tx) {
			return dst, cluster.EINVAL
		}
		if u.WholeClass && !wantSets(tx, u.Attr.Class) {
			return dst, cluster.ENOSPC
		}
		sharable := c.SharesBlobs && len(u.Blobs) == 1 && u.Object == nil
		again := sharable && slices.Contains(committed, u.Blobs[0])
		if sharable && !again {
			committed = append(committed, u.Blobs[0])
		}
		errno, done := u.pinBlob(tx, &w, again), false
		for errno == cluster.OK && !done && budget > 0 && u.phase() == phaseContents {
			done, errno = u.apply(tx)
			budget -= u.replaced
		}
		if errno != cluster.OK {
			return dst, errno
		}
		if !done {
			tx.Set(codec.AppendUint64(stagedPhase(u.phase()), m.Staged), u.AppendTo(nil))
			m.Staged++
		}
	}
	tx.Set(mirrorKey, appendMirror(nil, &m))
	return dst, cluster.OK
}

func stagedPhase(phase byte) []byte { return append(bytes.Clone(stagedPrefix), phase) }

func hasStagedContents(r fsm.Reader) (found bool) {
	r.Ascend(stagedPhase(phaseContents), stagedPhase(phaseContents+1), func(_, _ []byte) bool {
		found = true
		return false
	})
	return found
}

func applyStepMirror(tx *fsm.Tx, _ *fsm.Envelope, c *StepMirror, dst []byte) (_ []byte, errno cluster.Errno) {
	m, ok := View{Reader: tx}.Mirror()
	switch {
	case !ok && c.Action == MirrorPromote:
		return dst, cluster.OK
	case !ok || !c.Fence.holds(tx):
		return dst, cluster.ECONFLICT
	case c.Action == MirrorPromote && m.Complete() && m.Staged == 0:
		tx.Delete(mirrorKey)
		tx.Publish(EventMirror{})
		return dst, cluster.OK
	case c.Action == MirrorDiscard && m.Switch == 0:
		errno = m.drain(tx, func(u *Update, tx *fsm.Tx) (bool, cluster.Errno) { return true, u.unpinBlob(tx) })
	case c.Action == MirrorSwitch && c.To.Number != 0 && (m.Switch != 0 || m.cursor == ""):
		if m.Switch == 0 {
			m.Switch = tx.Index()
		}
		if errno = m.drain(tx, (*Update).apply); m.Staged == 0 {
			m.At, m.Switch = c.To, 0
		}
	default:
		return dst, cluster.ECONFLICT
	}
	tx.Set(mirrorKey, appendMirror(nil, &m))
	return dst, errno
}

// drain passes a bounded number of staged updates to fn, and deletes those that are done.
func (m *Mirror) drain(tx *fsm.Tx, fn func(*Update, *fsm.Tx) (done bool, _ cluster.Errno)) (errno cluster.Errno) {
	lower, cost, size := max(m.cursor, string(stagedPrefix)), 0, 0
	m.cursor = ""
	tx.Ascend([]byte(lower), stagedEnd, func(key, val []byte) (done bool) {
		key = bytes.Clone(key)
		u, ok := parseUpdate(bytes.Clone(val))
		if !ok {
			damaged("a staged update of inode", uint64(u.Ino))
		}
		if cost < mirrorStepCost && size < mirrorStepBytes {
			done, errno = fn(&u, tx)
		}
		if !done || errno != cluster.OK {
			m.cursor = string(key)
			return false
		}
		cost, size = cost+u.cost(), size+len(val)
		if u.replaced > 0 && level6Rules(tx) {
			cost += u.replaced
		}
		tx.Waste(key, len(val))
		tx.Delete(key)
		m.Staged--
		return true
	})
	return errno
}

// eachStaged calls fn for the staged updates that are well-formed.
func (c *checker) eachStaged(fn func(*Update)) {
	c.Ascend(stagedPrefix, stagedEnd, func(_, val []byte) bool {
		if u, ok := parseUpdate(val); ok {
			fn(&u)
		}
		return true
	})
}

// checkMirror verifies the staged updates, and reports whether the tree must be consistent.
func (c *checker) checkMirror() (complete bool) {
	val, exists := c.Get(nil, mirrorKey)
	m, ok := parseMirror(val)
	c.eachStaged(func(*Update) { m.Staged-- })
	if exists && !ok || m.Staged != 0 {
		c.problem(Problem{Text: "the state of the restore from a backup is corrupt"})
	}
	return !exists || m.Complete()
}
