package blobcache

import "context"

// A Tier is a cache below the memory cache. Its ranges start at a multiple of Block and
// lie within one frame. It must be safe for concurrent use and retain no caller's slice.
type Tier interface {
	// Get fills dst from a blob at offset off, and reports whether it could.
	Get(k Key, off uint32, dst []byte) bool
	// Offer passes bytes that Get missed. It must not block.
	Offer(k Key, off uint32, p []byte)
	// Warm, Unpin and UnpinAll are as for Cache.
	Warm(ctx context.Context, k Key, off, n uint32, keep Keep, load Load) error
	Unpin(ctx context.Context, k Key, off uint32) error
	UnpinAll(ctx context.Context) error
	Usage() Usage
	// Contains reports whether Get would try to read n bytes at off. It does no I/O, and does not count as a use.
	Contains(k Key, off, n uint32) bool
}

// Usage holds the counters and sizes of one tier.
type Usage struct {
	Hits       uint64 `json:"hits"`
	Misses     uint64 `json:"misses"`
	Prefetches uint64 `json:"prefetches"` // loads ahead of a reader, whose read is then a hit
	Errors     uint64 `json:"errors"`     // failed, slow or corrupt I/O
	Bytes      int64  `json:"bytes"`
	Pinned     int64  `json:"pinned_bytes"`
	Limit      int64  `json:"limit_bytes"`
}

// Usage returns the usage of both tiers; lower is zero if there is no lower tier.
func (c *Cache) Usage() (memory, lower Usage) {
	memory.Limit = c.Limit()
	for i := range c.shards {
		s := &c.shards[i]
		s.mu.Lock()
		all, pinned := s.index.Usage()
		memory.Hits += s.hits
		memory.Misses += s.misses
		memory.Prefetches += s.prefetches
		s.mu.Unlock()
		memory.Bytes += all
		memory.Pinned += pinned
	}
	if c.lower != nil {
		lower = c.lower.Usage()
	}
	return memory, lower
}

// FromLowerTier reports whether the part has been loaded from the lower tier.
func (p *Part) FromLowerTier() bool { return p.Ready() && p.f.Value.lower }
