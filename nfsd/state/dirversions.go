package state

import (
	"sync"

	"github.com/hawserfs/hawser/vfs"
)

// maxDirVersions bounds a client's dirVersions. A full table starts over.
const maxDirVersions = 4096

// dirVersions holds the first change attribute that a client was sent for each directory.
type dirVersions struct {
	mu    sync.Mutex
	first map[vfs.File]uint64
}

// SawDirectory notes that c is sent a directory's change attribute.
func (c *Client) SawDirectory(dir vfs.File, change uint64) {
	v := &c.dirs
	v.mu.Lock()
	defer v.mu.Unlock()
	if _, ok := v.first[dir]; ok {
		return
	}
	if v.first == nil || len(v.first) >= maxDirVersions {
		v.first = make(map[vfs.File]uint64)
	}
	v.first[dir] = change
}

// SawOnly reports whether c was sent this version of a directory, and is not known to have
// been sent an older one, which another of its mounts could still cache.
func (c *Client) SawOnly(dir vfs.File, change uint64) bool {
	c.dirs.mu.Lock()
	defer c.dirs.mu.Unlock()
	first, ok := c.dirs.first[dir]
	return ok && first == change
}
