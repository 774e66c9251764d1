package fsm

import "bytes"

// A memo holds one record until it changes or the batch ends.
type memo struct {
	key, value []byte // an empty key means no record
}

func (m *memo) reset() { m.key = m.key[:0] }

func (m *memo) invalidate(key []byte) {
	if bytes.Equal(key, m.key) {
		m.reset()
	}
}

// Memoized returns the value of a Core's key, which is empty if there is none. It is for
// one record that most commands read: repeating the call costs only a key comparison.
// The value is valid until the next call.
func (tx *Tx) Memoized(key []byte) []byte {
	m := &tx.memo
	if !bytes.Equal(key, m.key) {
		m.key = append(m.key[:0], key...)
		m.value, _ = tx.Get(m.value[:0], m.key)
	}
	return m.value
}
