package volume

import (
	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm"
)

// CountQuotas takes one bounded step of moving existing inodes into a new tree, or out
// of a removed one. It has work while View.Uncounted is not 0.
type CountQuotas struct{}

// EventUncounted reports that CountQuotas has work.
type EventUncounted struct{}

// ancestorsPerEntry is how many visited ancestors count as one entry towards countStep.
const ancestorsPerEntry = 16

// queueCount makes CountQuotas visit all entries of dir.
func queueCount(tx *fsm.Tx, dir cluster.Ino) {
	if !loadNumbers(tx, usageUncounted, uint64(dir), new(uint64)) {
		state := loadQuotaState(tx)
		if state.queued++; state.queued == 1 {
			tx.Publish(EventUncounted{})
		}
		state.store(tx)
	}
	storeNumbers(tx, usageUncounted, uint64(dir), new(uint64))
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
	var cookie uint64
	loadNumbers(tx, usageUncounted, uint64(ino), &cookie)
	dir, _ := loadInode(tx, ino)
	finished = ascendDirents(tx, ino, cookie, func(e *Dirent) bool {
		n := mustInode(tx, e)
		*left -= 1 + n.joinTree(tx, &dir)/ancestorsPerEntry
		cookie = e.Cookie
		return *left > 0
	})
	if finished {
		tx.Delete(appendUsageKey(nil, usageUncounted, uint64(ino)))
	} else {
		storeNumbers(tx, usageUncounted, uint64(ino), &cookie)
	}
	return finished
}
