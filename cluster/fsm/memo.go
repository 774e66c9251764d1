package fsm

import "bytes"

// A memo holds two records until they change or the batch ends.
type memo [2]struct {
	key, value []byte // an empty key means no record
}

func (m *memo) reset() {
	for i := range m {
		m[i].key = m[i].key[:0]
	}
}

func (m *memo) invalidate(key []byte) {
	if bytes.Equal(key, m[0].key) || bytes.Equal(key, m[1].key) {
		m.reset()
	}
}

// Memoized returns the value of a Core's key, which is empty if there is none. It is for
// up to two records that most commands read: repeating the call only compares keys.
// The value is valid until the next call.
func (tx *Tx) Memoized(key []byte) []byte {
	m := &tx.memo
	for i := range m {
		if bytes.Equal(key, m[i].key) {
			return m[i].value
		}
	}
	m[0], m[1] = m[1], m[0] // replace the older one
	m[0].key = append(m[0].key[:0], key...)
	m[0].value, _ = tx.Get(m[0].value[:0], m[0].key)
	return m[0].value
}
