package segment

import (
	"sync"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/hawserfs/hawser/internal/descriptors"
)

// minCachedFiles is how many segments of one store may always stay open for reading. More do if
// the process has the descriptors for them.
const minCachedFiles = 128

// A fileCache keeps a bounded number of files open for reading. It evicts an
// arbitrary file, so a hit needs no exclusive lock. An evicted file stays open
// until its last reader drops it.
type fileCache struct {
	fs   vfs.FS
	path func(no uint32) string

	mu       sync.RWMutex
	files    map[uint32]*file
	removals uint64 // calls of remove
}

func newFileCache(fs vfs.FS, path func(no uint32) string) *fileCache {
	return &fileCache{fs: fs, path: path, files: map[uint32]*file{}}
}

// held returns a file if it is open, and the number of removals so far. The caller drops the file.
func (c *fileCache) held(no uint32) (f *file, removals uint64) {
	c.mu.RLock()
	defer c.mu.RUnlock()
	if f = c.files[no]; f != nil {
		f.hold()
	}
	return f, c.removals
}

// get returns a file, opening it if necessary. The caller drops it.
func (c *fileCache) get(no uint32) (*file, error) {
	f, removals := c.held(no)
	if f != nil {
		return f, nil
	}
	opened, err := c.fs.Open(c.path(no))
	if err != nil {
		return nil, err
	}
	f = newFile(opened)
	limit := max(minCachedFiles, descriptors.CacheShare(f.fd))

	c.mu.Lock()
	defer c.mu.Unlock()
	// Caching a file that was deleted meanwhile would pin its space.
	if c.files[no] != nil || c.removals != removals {
		return f, nil
	}
	for victim := range c.files {
		if len(c.files) < limit {
			break
		}
		c.evict(victim)
	}
	f.hold()
	c.files[no] = f
	return f, nil
}

// remove evicts a file after it was deleted or renamed.
func (c *fileCache) remove(no uint32) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.removals++
	c.evict(no)
}

// clear evicts every file.
func (c *fileCache) clear() {
	c.mu.Lock()
	defer c.mu.Unlock()
	for no := range c.files {
		c.evict(no)
	}
}

func (c *fileCache) evict(no uint32) {
	if f := c.files[no]; f != nil {
		delete(c.files, no)
		f.drop()
	}
}
