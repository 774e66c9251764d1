package fsm

import (
	"bytes"
	"encoding/binary"
	"math"
	"slices"
	"sort"
	"sync"

	"github.com/cockroachdb/pebble/v2"

	"github.com/hawserfs/hawser/cluster/fsm/codec"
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
	if len(upper) != rangePrefixLen || upper[0] != prefix[0] {
		return bytes.HasPrefix(upper, prefix)
	}
	// After a carry, shorter keys could lie between the two prefixes.
	const last = rangePrefixLen - 1
	return bytes.Equal(upper[:last], prefix[:last]) && int(upper[last]) <= int(prefix[last])+1
}

// covering returns the range that contains [lower, upper), or nil if it is not cached.
//
// A range is loaded only once the scans since its last change have cost as much as the
// previous load, so ranges that change often or are read once do not get slower.
func (c *recordCache) covering(db pebble.Reader, lower, upper []byte) packedRange {
	prefix := c.rangeOf(lower)
	if prefix == nil || !withinRange(prefix, upper) {
		return nil
	}
	slot := c.table.lock(c.ranges, prefix)
	e, ok := slot.get()
	load := ok && !e.found && e.scans >= e.cost
	switch {
	case e.found:
		slot.Unlock()
		return e.value()
	case !ok:
		slot.put(cacheEntry{scans: 1, cost: 1}, nil)
	default:
		if e.scans++; load {
			e.scans = 0
		}
		slot.entries[slot.hash] = e
	}
	slot.Unlock()
	if !load {
		return nil
	}

	version := c.version.Load()
	r, cost := loadRange(db, prefix, min(maxCachedRange, c.table.shardBytes/4))
	slot.Lock()
	defer slot.Unlock()
	if r != nil && c.unchanged(version) {
		slot.put(cacheEntry{found: true, cost: cost}, r)
	} else {
		slot.put(cacheEntry{cost: cost}, nil)
	}
	return r
}

// dropRange removes a range's records and keeps its cost.
func (c *recordCache) dropRange(prefix []byte) {
	slot := c.table.lock(c.ranges, prefix)
	if e, _ := slot.get(); e.found || e.scans > 0 {
		slot.put(cacheEntry{cost: e.cost}, nil)
	}
	slot.Unlock()
}

// loadRange reads a range, or returns nil if it exceeds limit bytes. It also returns the
// number of scans after which another load is worthwhile.
func loadRange(db pebble.Reader, prefix []byte, limit int) (packedRange, uint16) {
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
	cost := 1 + visited/keysPerScan + len(s.data)/bytesPerScan
	if !fits {
		return nil, uint16(min(64*cost, math.MaxUint16))
	}
	return slices.Concat(s.data, s.offsets), uint16(min(cost, math.MaxUint16))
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

func (r packedRange) ascend(lower, upper []byte, fn func(key, value []byte) bool) {
	offsets := r[binary.LittleEndian.Uint32(r[len(r)-4:]):]
	field := func(i int) []byte {
		end := binary.LittleEndian.Uint32(offsets[4*i+4:])
		return r[binary.LittleEndian.Uint32(offsets[4*i:]):end:end]
	}
	n := len(offsets) / 8
	for i := sort.Search(n, func(i int) bool { return bytes.Compare(field(2*i), lower) >= 0 }); i < n; i++ {
		if key := field(2 * i); bytes.Compare(key, upper) >= 0 || !fn(key, field(2*i+1)) {
			return
		}
	}
}
