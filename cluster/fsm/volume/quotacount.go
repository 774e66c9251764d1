package volume

import (
	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm"
	"github.com/hawserfs/hawser/cluster/fsm/codec"
)

// CountQuotas takes one bounded step of moving existing inodes into a new tree, or out
// of a removed one. It has work while View.Uncounted is not 0.
type CountQuotas struct{}

// EventUncounted reports that CountQuotas has work.
type EventUncounted struct{}

// ancestorsPerEntry is how many visited ancestors count as one entry towards countStep.
const ancestorsPerEntry = 16

// A queuedDir is the record of a directory whose entries CountQuotas has yet to visit.
type queuedDir struct {
	cookie uint64 // the last that was counted
	// origin is the tree out of which a MoveTree has taken the directory, or 0. Its linked files leave that tree too.
	origin uint64
}

func parseQueuedDir(val []byte) (q queuedDir, ok bool) {
	d := codec.NewDec(val)
	if q.cookie = d.Uvarint(); d.Len() > 0 {
		q.origin = d.Uvarint()
	}
	return q, d.Done() == nil
}

func loadQueuedDir(r fsm.Reader, dir cluster.Ino) (queuedDir, bool) {
	val, ok := r.Get(nil, appendUsageKey(nil, usageUncounted, uint64(dir)))
	if !ok {
		return queuedDir{}, false
	}
	return mustParse(parseQueuedDir, val), true
}

func (q queuedDir) store(tx *fsm.Tx, dir cluster.Ino) {
	if q.origin == 0 {
		storeNumbers(tx, usageUncounted, uint64(dir), &q.cookie)
	} else {
		storeNumbers(tx, usageUncounted, uint64(dir), &q.cookie, &q.origin)
	}
}

// noteOrigin follows the count of n, which is part of a moved tree, and was in the quota tree old.
func (n *inode) noteOrigin(tx *fsm.Tx, old uint64) {
	if n.Entries > 0 && n.quota.tree != old { // so it was just queued
		queuedDir{origin: old}.store(tx, n.Ino)
	}
}

// queueCount makes CountQuotas visit all entries of dir.
func queueCount(tx *fsm.Tx, dir cluster.Ino) {
	q, queued := loadQueuedDir(tx, dir)
	if !queued {
		state := loadQuotaState(tx)
		if state.queued++; state.queued == 1 {
			tx.Publish(EventUncounted{})
		}
		state.store(tx)
	}
	queuedDir{origin: q.origin}.store(tx, dir)
}

func applyCountQuotas(tx *fsm.Tx, _ *fsm.Envelope, _ *CountQuotas, dst []byte) ([]byte, cluster.Errno) {
	state := loadQuotaState(tx)
	for left := countStep.value(); left > 0 && state.queued > 0; left-- {
		// The cursor avoids the deleted keys at the head of the queue. It wraps to 0.
		var next uint64
		ascendUsage(tx, usageUncounted, state.cursor, func(dir uint64, _ []byte) bool {
			next = dir
			return false
		})
		finished := next != 0 && countEntries(tx, cluster.Ino(next), &left)
		state = loadQuotaState(tx)
		if state.cursor = next; finished {
			state.queued--
		}
		if state.queued == 0 {
			state.counted, state.cursor = state.lastTree, 0
		}
		state.store(tx)
	}
	return dst, cluster.OK
}

// countEntries visits up to *left entries of a queued directory, which may have been
// deleted, and reports whether it has left the queue.
func countEntries(tx *fsm.Tx, ino cluster.Ino, left *int) (finished bool) {
	q, _ := loadQueuedDir(tx, ino)
	dir, _ := loadInode(tx, ino)
	finished = ascendDirents(tx, ino, q.cookie, func(e *Dirent) bool {
		n := mustInode(tx, e)
		old := n.quota.tree
		*left -= 1 + n.joinTreeFrom(tx, &dir, q.origin)/ancestorsPerEntry
		if q.origin != 0 {
			n.noteOrigin(tx, old)
		}
		q.cookie = e.Cookie
		return *left > 0
	})
	if finished {
		tx.Delete(appendUsageKey(nil, usageUncounted, uint64(ino)))
	} else {
		q.store(tx, ino)
	}
	return finished
}
