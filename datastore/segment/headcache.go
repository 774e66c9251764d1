package segment

import (
	"slices"
	"sync"
)

// headOverhead is the memory of a cached head's map entry, in bytes.
const headOverhead = 96

// A headCache keeps the headers and checksums of records that were read in part, as those of packed
// files are. A further read from the middle of such a record then needs one read of the disk
// instead of two.
//
// A location includes the record's sequence number, so it never names another record, and entries
// need no invalidation. If the space has been reused, the data does not match the checksums.
// Eviction is arbitrary, so a hit needs no exclusive lock.
type headCache struct {
	limit int64 // bytes

	mu    sync.RWMutex
	heads map[location][]byte // immutable values
	bytes int64
}

// get returns the head of a record, or nil. The caller must not change it.
func (c *headCache) get(loc location) []byte {
	c.mu.RLock()
	defer c.mu.RUnlock()
	return c.heads[loc]
}

// add keeps a copy of a verified head.
func (c *headCache) add(loc location, head []byte) {
	if c.get(loc) != nil {
		return
	}
	head = slices.Clone(head)
	c.mu.Lock()
	defer c.mu.Unlock()
	c.evict(loc)
	c.bytes += headCost(head)
	for victim := range c.heads {
		if c.bytes <= c.limit {
			break
		}
		c.evict(victim)
	}
	if c.heads == nil {
		c.heads = map[location][]byte{}
	}
	c.heads[loc] = head
}

// remove forgets a head that was found to be damaged.
func (c *headCache) remove(loc location) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.evict(loc)
}

func (c *headCache) evict(loc location) {
	if head, ok := c.heads[loc]; ok {
		c.bytes -= headCost(head)
		delete(c.heads, loc)
	}
}

func headCost(head []byte) int64 { return int64(cap(head)) + headOverhead }
