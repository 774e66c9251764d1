package fsm

import (
	"cmp"
	"hash/maphash"
	"sync"
	"sync/atomic"

	"github.com/cockroachdb/pebble/v2"
)

// recordShare divides a Cache: 1/recordShare holds records, as much holds ranges, and the
// rest Pebble's blocks. Ranges contain inline file data, which must not evict inodes.
const recordShare = 16

// A Cache holds blocks and records for several machines. Their memtables count
// against its size. It holds memory only while a machine is open.
type Cache struct {
	bytes   int64 // for blocks
	records recordTable
	ranges  recordTable
	spaces  atomic.Uint64 // allocates key spaces in both tables

	mu     sync.Mutex
	users  int
	blocks *pebble.Cache
}

// NewCache returns a cache of the given size; 0 means 64 MiB.
func NewCache(bytes int64) *Cache {
	bytes = cmp.Or(bytes, 64<<20)
	shardBytes := int(bytes / recordShare / recordShards)
	return &Cache{
		bytes:   bytes - 2*bytes/recordShare,
		records: recordTable{seed: maphash.MakeSeed(), shardBytes: shardBytes},
		ranges:  recordTable{seed: maphash.MakeSeed(), shardBytes: shardBytes},
	}
}

// Used returns the bytes of cached blocks and records.
func (c *Cache) Used() int64 {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.users == 0 {
		return 0
	}
	return c.blocks.Size() + c.records.used() + c.ranges.used()
}

func (c *Cache) acquire() *pebble.Cache {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.users++; c.users == 1 {
		c.blocks = pebble.NewCache(c.bytes)
	}
	return c.blocks
}

func (c *Cache) release() {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.users--; c.users == 0 {
		c.blocks.Unref()
		c.records.clear()
		c.ranges.clear()
	}
}
