package volume

import (
	"slices"
	"time"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm"
	"github.com/hawserfs/hawser/cluster/fsm/codec"
	"github.com/hawserfs/hawser/internal/mutation"
)

// EventUnlinked notifies front-ends that a file has lost its last name. Each responds with
// PutStates to record its opens of the file, or with ReleaseUnlinked if it has none.
type EventUnlinked struct {
	Ino cluster.Ino
}

// EventReapable reports that an unlinked file is no longer open anywhere, so that Reap can free
// it.
type EventReapable struct{}

const (
	// HoldTime is how long a fenced writer keeps holding unlinked files. It can no longer report
	// its opens, so the front-end that takes over records them as the clients return. A retired
	// writer has recorded its opens, and holds nothing.
	HoldTime = cluster.Time(10 * time.Minute)
	// maxSkew is the tolerated difference between two nodes' clocks when deciding whether a file
	// was created after a writer was fenced.
	maxSkew = cluster.Time(time.Minute)
	// maxLook is how many held inodes one Reap examines.
	maxLook = 1024
	// maxReap bounds Reap.Max.
	maxReap = 16384
)

// unlink handles a regular file that has lost its last name. The file stays while it has a
// recorded state or a front-end may have it open. The caller stores a.
func unlink(tx *fsm.Tx, a *cluster.Attr) cluster.Errno {
	live := tx.LiveWriters()
	holders := make([]cluster.WriterID, len(live), len(live)+1)
	for i := range live {
		holders[i] = live[i].ID
	}
	// The last fenced writer stands for all of them, because its hold expires last.
	if w, ok := tx.LastFenced(); ok && mayHaveOpen(&w, a, tx.Time()) && (View{Reader: tx}).holds(&w, a.Ino, tx.Time()) {
		holders = append(holders, w.ID)
	}
	setHolders(tx, a.Ino, holders)
	tx.Publish(EventUnlinked{Ino: a.Ino})
	return cluster.OK
}

// mayHaveOpen reports whether clients of a fenced writer may have a file open that they have not
// yet used at their new front-end. That is so if the writer's hold has not expired and the file
// existed when it was fenced.
func mayHaveOpen(w *fsm.Writer, a *cluster.Attr, now cluster.Time) bool {
	return mutation.HeldOver.Holds() && !holdExpired(w, now) && a.Btime <= fencedAt(w)+maxSkew
}

// fencedAt returns when a writer was fenced, or when it was opened if that is later.
func fencedAt(w *fsm.Writer) cluster.Time { return max(w.FencedAt, w.Opened) }

// setHeld stores the writers that may have an unlinked inode open.
func setHeld(tx *fsm.Tx, ino cluster.Ino, holders []cluster.WriterID) {
	s := scratches.Get().(*scratch)
	defer scratches.Put(s)
	s.val = s.val[:0]
	for _, w := range holders {
		s.val = codec.AppendUint32(s.val, uint32(w))
	}
	tx.Set(appendUnlinkedKey(s.key[:0], unlinkedHeld, ino), s.val)
}

// isHeld reports whether an unlinked inode may still be open.
func isHeld(r fsm.Reader, ino cluster.Ino) bool {
	s := scratches.Get().(*scratch)
	defer scratches.Put(s)
	val, ok := r.Get(s.val[:0], appendUnlinkedKey(s.key[:0], unlinkedHeld, ino))
	s.val = val[:0]
	return ok
}

// setReady adds an unlinked inode to the list of those that can be reaped.
func setReady(tx *fsm.Tx, ino cluster.Ino) {
	tx.Publish(EventReapable{})
	s := scratches.Get().(*scratch)
	defer scratches.Put(s)
	tx.Set(appendUnlinkedKey(s.key[:0], unlinkedReady, ino), nil)
}

func deleteUnlinked(tx *fsm.Tx, list byte, ino cluster.Ino) {
	s := scratches.Get().(*scratch)
	defer scratches.Put(s)
	tx.Delete(appendUnlinkedKey(s.key[:0], list, ino))
}

// appendHolders appends the writers of a held inode's record.
func appendHolders(dst []cluster.WriterID, ino cluster.Ino, val []byte) []cluster.WriterID {
	d := codec.NewDec(val)
	for d.Len() > 0 {
		dst = append(dst, cluster.WriterID(d.Uint32()))
	}
	if d.Done() != nil {
		damaged("the unlinked inode", uint64(ino))
	}
	return dst
}

// setHolders stores the writers that may have an unlinked inode open. If there are none and it
// has no states and no Aside, it becomes ready to be reaped.
func setHolders(tx *fsm.Tx, ino cluster.Ino, holders []cluster.WriterID) {
	if len(holders) > 0 || mutation.HeldByState.Holds() && hasStates(tx, ino) || hasAside(tx, ino) {
		setHeld(tx, ino, holders)
		return
	}
	deleteUnlinked(tx, unlinkedHeld, ino)
	setReady(tx, ino)
}

// settleHeld makes an unlinked inode ready to be reaped if no writer holds it and its last state
// is gone.
func settleHeld(tx *fsm.Tx, ino cluster.Ino) {
	if holders, held := holdersOf(tx, ino); held && len(holders) == 0 {
		setHolders(tx, ino, nil)
	}
}

// holdersOf returns the writers that hold an inode, and whether it is held.
func holdersOf(r fsm.Reader, ino cluster.Ino) (holders []cluster.WriterID, held bool) {
	s := scratches.Get().(*scratch)
	defer scratches.Put(s)
	val, ok := r.Get(s.val[:0], appendUnlinkedKey(s.key[:0], unlinkedHeld, ino))
	s.val = val[:0]
	if !ok {
		return nil, false
	}
	return appendHolders(nil, ino, val), true
}

// releaseHold ends a writer's hold of an inode, if it has one.
func releaseHold(tx *fsm.Tx, ino cluster.Ino, w cluster.WriterID) {
	holders, _ := holdersOf(tx, ino)
	if i := slices.Index(holders, w); i >= 0 {
		setHolders(tx, ino, slices.Delete(holders, i, i+1))
	}
}

// applyReleaseUnlinked runs ReleaseUnlinked. It skips inodes that the writer does not hold,
// because it may have released them before.
func applyReleaseUnlinked(tx *fsm.Tx, env *fsm.Envelope, c *ReleaseUnlinked, dst []byte) ([]byte, cluster.Errno) {
	for _, ino := range c.Inos {
		releaseHold(tx, ino, env.Writer)
	}
	return dst, cluster.OK
}

// refreshHolders ends the holds that have expired or whose writer is unknown, and reports
// whether there were any.
func refreshHolders(tx *fsm.Tx, ino cluster.Ino, holders []cluster.WriterID) bool {
	kept := holders[:0:0]
	for _, id := range holders {
		if w, known := tx.Writer(id); known && (View{Reader: tx}).holds(&w, ino, tx.Time()) {
			kept = append(kept, id)
		}
	}
	if len(kept) == len(holders) {
		return false
	}
	setHolders(tx, ino, kept)
	return true
}

// holds reports whether a writer's hold of an unlinked inode lasts. A file that was freed from a bin is not
// held for a writer that was fenced after the bin was made, just as if the file had been deleted at once. Otherwise
// a crash would keep the space of the trash from the writers that need it.
func (v View) holds(w *fsm.Writer, ino cluster.Ino, now cluster.Time) bool {
	if expired := holdExpired(w, now); expired || !w.Fenced {
		return !expired
	}
	n, _ := loadInode(v.Reader, ino)
	return n.binnedAt == 0 || fencedAt(w) <= n.binnedAt
}

// holdExpired reports whether a writer holds unlinked files no longer.
func holdExpired(w *fsm.Writer, now cluster.Time) bool { return w.Retired || fencedLongAgo(w, now) }

// fencedLongAgo reports whether a writer was fenced more than HoldTime ago.
func fencedLongAgo(w *fsm.Writer, now cluster.Time) bool {
	return mutation.Held.Broken() || w.Fenced && now > fencedAt(w)+HoldTime
}
