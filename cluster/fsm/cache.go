package fsm

import (
	"sync"

	"github.com/cockroachdb/pebble/v2"
)

// A Cache is a block cache that several machines can share. Their memtables count
// against its size. It holds memory only while a machine is open.
type Cache struct {
	bytes int64

	mu     sync.Mutex
	users  int
	blocks *pebble.Cache
}

// NewCache returns a cache of the given size; 0 means 64 MiB.
func NewCache(bytes int64) *Cache {
	if bytes == 0 {
		bytes = 64 << 20
	}
	return &Cache{bytes: bytes}
}

// Used returns the bytes of cached blocks.
func (c *Cache) Used() int64 {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.users == 0 {
		return 0
	}
	return c.blocks.Size()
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
	}
}
