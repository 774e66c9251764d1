package fsm

import "crypto/sha256"

// Mark is a command that changes nothing. It gives the replicas a common index at
// which to compare their states.
type Mark struct{}

// Kind implements Body.
func (*Mark) Kind() Kind { return KindMark }

// AppendTo implements Body.
func (*Mark) AppendTo(dst []byte) []byte { return dst }

// Marked is the event of a Mark. It ends its batch, so that a Snapshot taken by a
// listener is at exactly the Mark's index.
type Marked struct{}

// marked reports whether the last command was a Mark.
func (tx *Tx) marked() bool {
	if len(tx.events) == 0 {
		return false
	}
	_, ok := tx.events[len(tx.events)-1].(Marked)
	return ok
}

// hashStep is the number of bytes between two calls of Hash's step.
const hashStep = 1 << 20

// Hash returns the snapshot's StateHash. It calls step with the bytes read so far,
// about once per MiB, and stops if that returns an error. A failed read is an error
// and not a panic: ECORRUPT if the stored data is damaged.
func (s *Snapshot) Hash(step func(bytes uint64) error) (sum [sha256.Size]byte, err error) {
	defer recoverRead(&err)
	r := steppedReader{Reader: s, step: step}
	sum = StateHash(&r)
	return sum, r.err
}

type steppedReader struct {
	Reader
	step func(bytes uint64) error
	err  error
}

// Ascend implements Reader.
func (r *steppedReader) Ascend(lower, upper []byte, fn func(key, value []byte) bool) {
	var bytes, stepped uint64
	r.Reader.Ascend(lower, upper, func(key, value []byte) bool {
		if bytes += uint64(len(key) + len(value)); bytes-stepped >= hashStep {
			stepped, r.err = bytes, r.step(bytes)
		}
		return r.err == nil && fn(key, value)
	})
}
