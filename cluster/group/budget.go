package group

import (
	"maps"
	"slices"
	"sync"
	"sync/atomic"
)

// minShare is the size up to which the budget never compacts a log. A log preallocates that much
// anyway.
const minShare = 1 << 20

// A LogBudget bounds the total size of the Raft logs of a node. At three quarters of the
// limit, the largest logs are compacted until all fit into half of it. Above the limit,
// appends to those logs wait for the compaction, and snapshot transfers lose their pins.
// Entries that are not yet applied are never removed, so they can exceed the limit.
//
// A LogBudget is safe for concurrent use. A nil one has no limit.
type LogBudget struct {
	limit, used atomic.Int64

	mu    sync.Mutex
	sizes map[*compactor]int64
}

// NewLogBudget returns a budget of limit bytes.
func NewLogBudget(limit int64) *LogBudget {
	b := &LogBudget{sizes: map[*compactor]int64{}}
	b.limit.Store(limit)
	return b
}

// Used returns the total size of the logs, in bytes.
func (b *LogBudget) Used() int64 { return b.used.Load() }

// SetLimit changes the limit. Compaction follows in the background.
func (b *LogBudget) SetLimit(limit int64) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.limit.Store(limit)
	b.wakeLocked()
}

// segmentSize returns a segment size that is small enough for compaction to free whole files.
func (b *LogBudget) segmentSize() int {
	const most = 64 << 20
	if b == nil {
		return most
	}
	return int(min(max(b.limit.Load()/16, minShare), most))
}

// update records the current size of a log.
func (b *LogBudget) update(c *compactor) {
	if b == nil {
		return
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	size := c.log.Size()
	grown := size - b.sizes[c]
	b.sizes[c] = size
	if b.used.Add(grown); grown > 0 {
		b.wakeLocked()
	}
}

// remove forgets a log that is closed.
func (b *LogBudget) remove(c *compactor) {
	if b == nil {
		return
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	b.used.Add(-b.sizes[c])
	delete(b.sizes, c)
}

func (b *LogBudget) wakeLocked() {
	if b.used.Load() <= b.limit.Load()/4*3 {
		return
	}
	share := b.shareLocked()
	for c, size := range b.sizes {
		if size > share {
			c.request(share)
		}
	}
}

// shareLocked returns the size to which the larger logs must shrink so that all fit into
// half of the limit.
func (b *LogBudget) shareLocked() int64 {
	sizes := slices.Sorted(maps.Values(b.sizes))
	left := b.limit.Load() / 2
	for i, size := range sizes {
		if share := left / int64(len(sizes)-i); size > share {
			return max(share, minShare)
		}
		left -= size
	}
	return max(b.limit.Load()/2, minShare)
}

// exceeded reports whether the logs are above the limit.
func (b *LogBudget) exceeded() bool { return b != nil && b.used.Load() > b.limit.Load() }
