// Package twogen provides a map that forgets its oldest entries a whole generation at a time.
//
// Unlike an LRU cache, the map keeps no list and allocates nothing for each entry. Its user decides
// when a generation ends, by size or by time, and so how long an entry is certain to stay.
package twogen

// A Map has a young and an old generation. An entry outlasts the first rotation after its
// latest Put, and ends with the second. The zero value is empty. A Map is not safe for concurrent use.
type Map[K comparable, V any] struct {
	young, old map[K]V
}

// Get returns the latest value of a key. It does not prolong the entry's life.
func (m *Map[K, V]) Get(key K) (V, bool) {
	value, ok := m.young[key]
	if !ok {
		value, ok = m.old[key]
	}
	return value, ok
}

// Renew is Get, but passes an entry that is only in the old generation to PutBounded.
func (m *Map[K, V]) Renew(key K, limit int) (V, bool) {
	if value, ok := m.young[key]; ok {
		return value, true
	}
	value, ok := m.old[key]
	if ok {
		m.PutBounded(key, value, limit)
	}
	return value, ok
}

// Put stores an entry in the young generation. The caller bounds the map with Rotate.
func (m *Map[K, V]) Put(key K, value V) {
	if m.young == nil {
		m.young = map[K]V{}
	}
	m.young[key] = value
}

// PutBounded is Put, but first rotates if the young generation has at least limit entries.
// The map thus keeps its latest limit entries, and at most twice as many.
func (m *Map[K, V]) PutBounded(key K, value V, limit int) {
	if len(m.young) >= limit {
		m.Rotate()
	}
	m.Put(key, value)
}

// Delete removes a key from both generations.
func (m *Map[K, V]) Delete(key K) {
	delete(m.young, key)
	delete(m.old, key)
}

// Rotate forgets the old generation, and makes the young generation the old one.
func (m *Map[K, V]) Rotate() { m.young, m.old = nil, m.young }

// Clear forgets both generations, and releases their memory.
func (m *Map[K, V]) Clear() { *m = Map[K, V]{} }

// YoungLen returns the number of entries in the young generation.
func (m *Map[K, V]) YoungLen() int { return len(m.young) }
