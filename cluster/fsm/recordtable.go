package fsm

import (
	"hash/maphash"
	"slices"
	"sync"
	"sync/atomic"
)

const (
	recordShards = 32
	// entryOverhead is the memory of an entry besides its data: a map slot at the
	// map's lowest load factor.
	entryOverhead = 112
)

// A recordTable is the bounded hash table that the record caches of all machines on a
// node share. It evicts at random, so a hit changes nothing, and a repeated scan that
// exceeds the table still gets hits.
type recordTable struct {
	seed       maphash.Seed
	shardBytes atomic.Int64
	shards     [recordShards]recordShard
}

// A recordShard's methods require its lock.
type recordShard struct {
	sync.RWMutex
	entries map[uint64]cacheEntry // by hash; colliding keys evict each other
	bytes   int
	_       [24]byte // fills a cache line
}

// A cacheEntry is a cached record or range.
type cacheEntry struct {
	data   []byte // the key, then the value; a range's is immutable and is read without the lock
	space  uint64
	keyLen uint16
	found  bool // the record exists, or the range is loaded
	stale  bool // a commit is changing the record
	// A range is loaded after cost scans without a change to it.
	scans, cost uint16
}

func (e *cacheEntry) value() []byte { return e.data[e.keyLen:] }
func (e *cacheEntry) size() int     { return cap(e.data) + entryOverhead }

// A cacheSlot is the position of a key in a recordTable. Its methods require its lock.
type cacheSlot struct {
	*recordShard
	key         []byte
	space, hash uint64
	limit       int
}

// slot returns the slot of key, for reading. Keys in different spaces are unrelated.
func (t *recordTable) slot(space uint64, key []byte) cacheSlot {
	hash := maphash.Bytes(t.seed, key) + space
	return cacheSlot{recordShard: &t.shards[hash%recordShards], key: key, space: space, hash: hash}
}

// lock locks and returns the slot of key.
func (t *recordTable) lock(space uint64, key []byte) cacheSlot {
	s := t.slot(space, key)
	s.Lock()
	s.limit = int(t.shardBytes.Load())
	return s
}

func (s *cacheSlot) get() (cacheEntry, bool) {
	e, ok := s.entries[s.hash]
	if !ok || e.space != s.space || string(e.data[:e.keyLen]) != string(s.key) {
		return cacheEntry{}, false
	}
	return e, true
}

// put stores e with a copy of value, or empties the slot if that is too large.
func (s *cacheSlot) put(e cacheEntry, value []byte) {
	s.remove(s.hash)
	e.space, e.keyLen = s.space, uint16(len(s.key))
	e.data = slices.Concat(s.key, value)
	if e.size() > s.limit {
		return
	}
	if s.entries == nil {
		s.entries = make(map[uint64]cacheEntry)
	}
	for s.bytes += e.size(); s.bytes > s.limit; {
		for hash := range s.entries { // starts at a random entry
			s.remove(hash)
			break
		}
	}
	s.entries[s.hash] = e
}

// resize changes the table's size, and evicts what no longer fits.
func (t *recordTable) resize(bytes int64) {
	limit := bytes / recordShards
	t.shardBytes.Store(limit)
	for i := range t.shards {
		s := &t.shards[i]
		s.Lock()
		for hash := range s.entries {
			if s.bytes <= int(limit) {
				break
			}
			s.remove(hash)
		}
		s.Unlock()
	}
}

func (s *recordShard) remove(hash uint64) {
	if e, ok := s.entries[hash]; ok {
		s.bytes -= e.size()
		delete(s.entries, hash)
	}
}

func (t *recordTable) used() (bytes int64) {
	for i := range t.shards {
		s := &t.shards[i]
		s.Lock()
		bytes += int64(s.bytes)
		s.Unlock()
	}
	return bytes
}

func (t *recordTable) clear() {
	for i := range t.shards {
		s := &t.shards[i]
		s.Lock()
		s.entries, s.bytes = nil, 0
		s.Unlock()
	}
}
