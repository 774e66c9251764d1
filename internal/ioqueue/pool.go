package ioqueue

import "sync/atomic"

// minShare is how many bytes a queue may use even if its pool is exhausted.
const minShare = 1 << 20

// A Pool bounds the memory of several queues together. A queue may use only as many bytes as then
// remain free, apart from minShare or a single read. A resource that hangs therefore takes at most
// half of what the others have left, and never stops their reads.
type Pool struct {
	size func() int64
	used atomic.Int64
}

// NewPool returns a pool. size returns its current size in bytes, and must not block.
func NewPool(size func() int64) *Pool { return &Pool{size: size} }

// allows reports whether a queue may grow to a number of bytes. A nil pool allows any.
func (p *Pool) allows(bytes int64) bool {
	return p == nil || bytes <= max(minShare, p.size()-p.used.Load())
}

func (p *Pool) charge(bytes int64) {
	if p != nil {
		p.used.Add(bytes)
	}
}
