package fsm

import (
	"bytes"
	"sync/atomic"
)

// maxCachedValue is the size of the largest value that is cached under its own key.
const maxCachedValue = 1 << 10

// A recordCache caches the records of one state, their absence, and ranges of them.
//
// Whatever it contains equals the database at that instant, so readers can mix cached
// reads, uncached reads and snapshots. A commit invalidates its keys before it changes the
// database, and a read that overlapped a commit is not cached.
type recordCache struct {
	records, ranges *recordTable
	residents       *residentSet
	space           uint64        // key space in the tables; never reused
	ranged          [256]bool     // by a key's first byte: see RangeCacher
	version         atomic.Uint64 // odd during a commit
	stale           []uint32      // overlay nodes whose entries endCommit updates

	// changed has, by a key's first byte, the version during or after the last commit of such a key.
	changed  [256]atomic.Uint64
	changing []byte            // the first bytes of the current commit's keys
	derived  [256]atomic.Value // by key: see DeriveFrom
}

func newRecordCache(c *Cache, core Core) *recordCache {
	r := &recordCache{records: &c.records, ranges: &c.ranges, residents: newResidentSet(core), space: c.spaces.Add(1)}
	if core, ok := core.(RangeCacher); ok {
		for _, b := range core.CachedRanges() {
			r.ranged[b] = true
		}
	}
	return r
}

// unchanged reports whether no commit has run since version was read. The caller holds
// the lock of the slot that it fills, so a commit that starts later finds the entry.
func (c *recordCache) unchanged(version uint64) bool {
	return version%2 == 0 && c.version.Load() == version
}

// lookup is like Reader.Get if hit is true.
func (c *recordCache) lookup(dst, key []byte) (value []byte, found, hit bool) {
	slot := c.records.slot(c.space, key)
	slot.RLock() // many readers want the same record, such as that of their directory
	e, ok := slot.get()
	if hit = ok && !e.stale; hit {
		dst = append(dst, e.value()...)
	}
	slot.RUnlock()
	return dst, e.found, hit
}

// has reports whether a record, or its absence, is cached.
func (c *recordCache) has(key []byte) bool {
	slot := c.records.slot(c.space, key)
	slot.RLock()
	defer slot.RUnlock()
	_, ok := slot.get()
	return ok
}

// load reads a record from db like Reader.Get, and caches it.
func (c *recordCache) load(db dbView, dst, key []byte) ([]byte, bool) {
	version := c.version.Load()
	out, found := dbGet(db, dst, key)
	value := out[len(dst):]
	// These two keys do not pass through the overlay.
	if bytes.Equal(key, keyApplied) || bytes.Equal(key, keyWaste) || len(key) > maxKey || len(value) > maxCachedValue {
		return out, found
	}
	slot := c.records.lock(c.space, key)
	if c.unchanged(version) {
		slot.put(cacheEntry{found: found}, value)
	}
	slot.Unlock()
	return out, found
}

// beginCommit must be called before the changes in o become visible in the database.
func (c *recordCache) beginCommit(o *overlay) {
	version := c.version.Add(1)
	var prefix []byte
	for n := o.nodes[0].next[0]; n != 0; n = o.nodes[n].next[0] {
		if o.nodes[n].state == ovAbsent {
			continue
		}
		key := o.key(n)
		if len(key) > 0 && c.changed[key[0]].Load() != version {
			c.changed[key[0]].Store(version)
			c.changing = append(c.changing, key[0])
		}
		slot := c.records.lock(c.space, key)
		if e, ok := slot.get(); ok && o.nodes[n].state == ovSet && len(o.value(n)) <= maxCachedValue {
			e.stale = true
			slot.entries[slot.hash] = e
			c.stale = append(c.stale, n)
		} else if ok {
			slot.remove(slot.hash)
		}
		slot.Unlock()
		if p := c.rangeOf(key); p != nil && !bytes.Equal(p, prefix) {
			prefix = p
			c.dropRange(p)
		}
	}
}

// endCommit must be called once the changes in o are visible in the database.
func (c *recordCache) endCommit(o *overlay) {
	version := c.version.Add(1)
	for _, first := range c.changing {
		c.changed[first].Store(version)
	}
	c.changing = c.changing[:0]
	for _, n := range c.stale {
		slot := c.records.lock(c.space, o.key(n))
		if e, ok := slot.get(); ok && len(o.value(n)) <= cap(e.value()) {
			e.data, e.found, e.stale = append(e.data[:e.keyLen], o.value(n)...), true, false
			slot.entries[slot.hash] = e
		} else {
			slot.put(cacheEntry{found: true}, o.value(n))
		}
		slot.Unlock()
	}
	c.stale = c.stale[:0]
}
