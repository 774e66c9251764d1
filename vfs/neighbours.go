package vfs

import (
	"sync/atomic"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/vfs/blobcache"
)

// neighbours detects several recent small reads in one frame of a blob, as when the packed files
// of a dataset are read one by one. The rest of the frame is then loaded at once.
type neighbours struct {
	// Few slots, so that a shuffled read of a dataset larger than the cache rarely counts.
	slots [32]atomic.Uint64 // a frame's hash, with its read count in the low byte
}

const (
	// nearReads is how many recent reads of a frame make the next one load the rest.
	nearReads = 3
	// nearPart is the length of the largest read that counts, in bytes.
	nearPart = 64 << 10
)

// read records a read, and reports whether its frame has had nearReads recent ones.
func (t *neighbours) read(group cluster.GroupID, blob cluster.BlobID, off, n uint32) bool {
	if n > nearPart {
		return false
	}
	h := (uint64(blob) ^ uint64(group)<<40 ^ uint64(off/blobcache.Frame)<<56) * 0x9e3779b97f4a7c15
	h ^= h >> 29
	slot := &t.slots[h%uint64(len(t.slots))]
	// Concurrent reads may count as one.
	old := slot.Load()
	if old>>8 != h>>8 {
		slot.Store(h&^0xff | 1)
		return false
	}
	if old&0xff >= nearReads {
		return true
	}
	slot.Store(old + 1)
	return false
}
