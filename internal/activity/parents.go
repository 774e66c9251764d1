package activity

import (
	"sync/atomic"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/internal/optrace"
)

const (
	parentBits = 18
	tagBits    = 16
)

// Parents remembers the directories in which clients recently found files, because an inode
// does not record its own. The answers are hints: they can be missing, stale or wrong.
// The zero value is ready for concurrent use.
type Parents struct {
	slots [1 << parentBits]atomic.Uint64 // directory<<tagBits | tag
}

func (p *Parents) slot(f optrace.File) (slot *atomic.Uint64, tag uint16) {
	// Consecutive inodes share cache lines, which keeps READDIR cheap.
	n := uint64(f.Ino) + uint64(f.Volume)*0x9e3779b1
	return &p.slots[n%(1<<parentBits)], uint16(n >> parentBits)
}

// Set records that dir has an entry for f, unless p is nil.
func (p *Parents) Set(f optrace.File, dir cluster.Ino) {
	if p == nil {
		return
	}
	slot, tag := p.slot(f)
	if v := uint64(dir)<<tagBits | uint64(tag); slot.Load() != v {
		slot.Store(v)
	}
}

// Get returns f's directory, or 0.
func (p *Parents) Get(f optrace.File) cluster.Ino {
	slot, tag := p.slot(f)
	if v := slot.Load(); uint16(v) == tag {
		return cluster.Ino(v >> tagBits)
	}
	return 0
}
