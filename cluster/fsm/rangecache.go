package fsm

import (
	"bytes"
	"encoding/binary"
	"math"
	"slices"
	"sort"
	"sync"

	"github.com/hawserfs/hawser/cluster/fsm/codec"
	"github.com/hawserfs/hawser/internal/mutation"
)

// A RangeCacher is a Core whose scans Machine.Reader may serve from memory. A range is
// all keys that share their first byte and the 64-bit big-endian number after it.
type RangeCacher interface {
	// CachedRanges returns the first bytes of the ranges to cache.
	CachedRanges() []byte
}

const (
	rangePrefixLen = 1 + 8
	maxCachedRange = 256 << 10 // bytes
	smallRange     = 20 << 10  // bytes; holds the inline data of a small file
	// An uncached scan costs about as much as loading this many keys, or bytes.
	keysPerScan, bytesPerScan = 32, 8 << 10
)

// rangeOf returns the prefix of key's range, or nil if that is not a cached kind.
func (c *recordCache) rangeOf(key []byte) []byte {
	if len(key) < rangePrefixLen || !c.ranged[key[0]] {
		return nil
	}
	return key[:rangePrefixLen]
}

// withinRange reports whether all keys in [prefix, upper) start with prefix.
func withinRange(prefix, upper []byte) bool {
	var end [rangePrefixLen]byte
	return bytes.HasPrefix(upper, prefix) || bytes.Equal(upper, codec.AppendUpper(end[:0], prefix))
}

// covering returns the range that contains [lower, upper), or nil if it is not cached.
//
// A small range is loaded at its first scan. Any later load waits until the scans since
// the last change have cost as much as the previous load, which bounds the work wasted on
// ranges that change often.
func (c *recordCache) covering(db dbView, lower, upper []byte) packedRange {
	prefix := c.rangeOf(lower)
	if prefix == nil || !withinRange(prefix, upper) {
		return nil
	}
	if r := c.cachedRange(prefix); r != nil {
		return r
	}
	slot := c.ranges.lock(c.space, prefix)
	e, ok := slot.get()
	limit := maxCachedRange
	switch {
	case e.found:
		slot.Unlock()
		return e.value()
	case !ok:
		limit = smallRange
	case e.scans < e.cost:
		e.scans++
		slot.entries[slot.hash] = e
		slot.Unlock()
		return nil
	default:
		e.scans = 0 // so that concurrent scans do not load it too
		slot.entries[slot.hash] = e
	}
	slot.Unlock()

	version := c.version.Load()
	r, cost := loadRange(db, prefix, min(limit, slot.limit/2))
	if r == nil && ok {
		cost = uint16(min(64*int(cost), math.MaxUint16)) // it will probably stay too large
	}
	slot.Lock()
	defer slot.Unlock()
	if r != nil && c.unchanged(version) {
		slot.put(cacheEntry{found: true, cost: cost}, r)
	} else {
		slot.put(cacheEntry{cost: cost}, nil)
	}
	return r
}

// cachedRange returns a range if it is in the cache. It shares the lock, because all readers of a
// file want the same range.
func (c *recordCache) cachedRange(prefix []byte) packedRange {
	slot := c.ranges.slot(c.space, prefix)
	slot.RLock()
	defer slot.RUnlock()
	if e, _ := slot.get(); e.found {
		return e.value()
	}
	return nil
}

// dropRange removes a range's records and keeps its cost.
func (c *recordCache) dropRange(prefix []byte) {
	slot := c.ranges.lock(c.space, prefix)
	if e, _ := slot.get(); e.found || e.scans > 0 {
		slot.put(cacheEntry{cost: e.cost}, nil)
	}
	slot.Unlock()
}

// loadRange reads a range, or returns nil if it exceeds limit bytes. It also returns the
// cost of the attempt, in scans.
func loadRange(db dbView, prefix []byte, limit int) (packedRange, uint16) {
	s := rangeBuffers.Get().(*rangeBuffer)
	defer rangeBuffers.Put(s)
	s.data, s.offsets = s.data[:0], append(s.offsets[:0], 0, 0, 0, 0)
	fits := true
	visited := dbAscend(db, prefix, codec.AppendUpper(nil, prefix), func(key, value []byte) bool {
		if fits = len(s.data)+len(s.offsets)+len(key)+len(value) <= limit; fits {
			s.add(key)
			s.add(value)
		}
		return fits
	})
	cost := uint16(min(1+visited.steps/keysPerScan+len(s.data)/bytesPerScan, math.MaxUint16))
	if !fits {
		return nil, cost
	}
	return slices.Concat(s.data, s.offsets), cost
}

// A rangeBuffer builds a packedRange.
type rangeBuffer struct{ data, offsets []byte }

var rangeBuffers = sync.Pool{New: func() any { return new(rangeBuffer) }}

func (b *rangeBuffer) add(field []byte) {
	b.data = append(b.data, field...)
	b.offsets = binary.LittleEndian.AppendUint32(b.offsets, uint32(len(b.data)))
}

// A packedRange is keys and values in turn, then the 32-bit offset of each, and that of
// their end.
type packedRange []byte

func (r packedRange) ascend(lower, upper []byte, fn func(key, value []byte) bool) (cost scanCost) {
	offsets := r[binary.LittleEndian.Uint32(r[len(r)-4:]):]
	field := func(i int) []byte {
		end := binary.LittleEndian.Uint32(offsets[4*i+4:])
		return r[binary.LittleEndian.Uint32(offsets[4*i:]):end:end]
	}
	n := len(offsets) / 8
	for i := sort.Search(n, func(i int) bool { return bytes.Compare(field(2*i), lower) >= 0 }); i < n; i++ {
		mutation.ReadRecords(1)
		if key := field(2 * i); bytes.Compare(key, upper) >= 0 || !fn(key, field(2*i+1)) {
			break
		}
		cost.records++
		cost.steps++
	}
	return cost
}
