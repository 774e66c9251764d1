package fsm

import (
	"bytes"
	"sync"

	"github.com/hawserfs/hawser/cluster"
)

// maxTrialRecords is how many records a trial may touch.
const maxTrialRecords = 1024

// undecided is the panic value that ends a trial without an outcome.
type undecided struct{}

var trials = sync.Pool{New: func() any {
	return &Tx{writers: new(writerTable), result: make([]byte, 0, 512)}
}}

// Try runs a command of core on the records of r, and discards its writes and events. It returns the
// command's error, or OK if the command succeeds or the trial cannot tell. It is safe for concurrent use.
//
// The command sees no writers and no stored results, and has the highest possible index. Unless r is
// a Snapshot, it may also see a mixture of several states, so that the error is only a hint.
func Try(core Core, r Reader, now cluster.Time, b Body) (errno cluster.Errno) {
	tx := trials.Get().(*Tx)
	defer func() {
		// A mixture of states looks like damage to a Core. Apply reports real damage.
		if recover() != nil {
			errno = cluster.OK
		}
		tx.Rollback()
		tx.base = nil
		trials.Put(tx)
	}()
	tx.base, tx.touched, tx.waste = r, 0, waste{}
	tx.overlay.reset()
	tx.begin(^uint64(0), &Envelope{Version: 1, Kind: b.Kind(), Time: now})
	tx.valBuf = b.AppendTo(tx.valBuf[:0])
	errno, _ = splitResult(core.Apply(tx, tx.index, &tx.env, tx.valBuf))
	return errno
}

// IsTrial reports whether Try runs the command. A Core may then omit work that cannot make the command fail.
func (tx *Tx) IsTrial() bool { return tx.base != nil }

// The arguments of Get and Ascend must not reach tx.base. The compiler moves whatever is passed to an
// interface to the heap, so every command would allocate, also outside a trial.

// getInTrial reads a record that the trial has not written.
func (tx *Tx) getInTrial(dst, key []byte) (value []byte, ok bool) {
	tx.checkTrialSize()
	tx.baseKey = append(tx.baseKey[:0], key...)
	tx.baseValue, ok = tx.base.Get(tx.baseValue[:0], tx.baseKey)
	if !ok {
		return dst, false
	}
	return append(dst, tx.baseValue...), true
}

// ascendInTrial is Ascend for a trial, which ends undecided if it has written to the range. Commands
// scan what they write only to free or move many records, and that work is not worth doing twice.
func (tx *Tx) ascendInTrial(lower, upper []byte, fn func(key, value []byte) bool) {
	from, end := append([]byte{}, lower...), []byte(nil)
	if upper != nil {
		end = append([]byte{}, upper...)
	}
	for {
		n := tx.overlay.seek(lower)
		if n != 0 && (upper == nil || bytes.Compare(tx.overlay.key(n), upper) < 0) {
			panic(undecided{})
		}
		key, value, found := firstRecord(tx.base, from, end)
		if !found {
			return
		}
		tx.touched++
		tx.checkTrialSize()
		if !fn(key, value) {
			return
		}
		from = append(key, 0)
	}
}

// firstRecord returns a copy of the first record in a range.
func firstRecord(r Reader, lower, upper []byte) (key, value []byte, found bool) {
	if upper != nil && bytes.Compare(lower, upper) >= 0 {
		return nil, nil, false
	}
	r.Ascend(lower, upper, func(k, v []byte) bool {
		key, value, found = bytes.Clone(k), bytes.Clone(v), true
		return false
	})
	return key, value, found
}

func (tx *Tx) checkTrialSize() {
	if tx.touched > maxTrialRecords {
		panic(undecided{})
	}
}
