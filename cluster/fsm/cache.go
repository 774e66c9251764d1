package fsm

import (
	"cmp"
	"context"
	"hash/maphash"
	"sync"
	"sync/atomic"

	"github.com/cockroachdb/crlib/fifo"
)

// recordShare divides a Cache: 1/recordShare holds records, as much holds ranges, and the
// rest Pebble's blocks. Ranges contain inline file data, which must not evict inodes.
const recordShare = 16

// maxBlockLoads bounds the blocks that the machines of a Cache read from the disk at a time. A read
// that waits for its turn holds no thread and no buffer, and a read of a cached block does not wait.
const maxBlockLoads = 64

// A Cache holds blocks and records for several machines. Their memtables count
// against its size. It holds memory only while a machine is open.
type Cache struct {
	records recordTable
	ranges  recordTable
	spaces  atomic.Uint64 // allocates key spaces in both tables

	loads      *fifo.Semaphore // of maxBlockLoads
	preloaders *fifo.Semaphore // of maxPreloaders
	diskReads  atomic.Int32    // reads of tables that are in progress

	mu     sync.Mutex
	size   int64
	users  int
	blocks blockCache
}

// NewCache returns a cache of the given size; 0 means 64 MiB.
func NewCache(bytes int64) *Cache {
	c := &Cache{records: recordTable{seed: maphash.MakeSeed()}, ranges: recordTable{seed: maphash.MakeSeed()}}
	c.loads, c.preloaders = fifo.NewSemaphore(maxBlockLoads), fifo.NewSemaphore(maxPreloaders)
	c.Resize(cmp.Or(bytes, 64<<20))
	return c
}

// blockBytes returns the part of a cache's size that is for Pebble's blocks.
func blockBytes(size int64) int64 { return size - 2*size/recordShare }

// Size returns how many bytes the cache may use.
func (c *Cache) Size() int64 {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.size
}

// Resize changes the size, and evicts what no longer fits. The memtables of open machines keep theirs.
func (c *Cache) Resize(bytes int64) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.users > 0 && bytes != c.size {
		// Pebble subtracts the sum of all reservations from its size. That a negative one enlarges
		// the cache is not documented, so TestResizeCache checks it.
		c.blocks.Reserve(int(blockBytes(c.size) - blockBytes(bytes)))
	}
	c.size = bytes
	c.records.resize(bytes / recordShare)
	c.ranges.resize(bytes / recordShare)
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

// Saturated reports whether a read of an uncached block would have to wait. Every request
// asks, so Saturated takes the semaphore's lock only while the disk is being read.
func (c *Cache) Saturated() bool {
	return c.diskReads.Load() > 0 && c.loads.Stats().Outstanding >= maxBlockLoads
}

// AwaitLoads waits until the reads of uncached blocks that wait now have reached the disk, or ctx ends.
func (c *Cache) AwaitLoads(ctx context.Context) {
	if c.loads.Acquire(ctx, 1) == nil {
		c.loads.Release(1)
	}
}

func (c *Cache) acquire() blockCache {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.users++; c.users == 1 {
		c.blocks = newBlockCache(blockBytes(c.size))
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
