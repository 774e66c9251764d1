package ioqueue

import (
	"sync"
	"sync/atomic"
)

// MinShare is how many bytes a queue may use even if its pool is exhausted.
const MinShare = 1 << 20

// A Pool bounds the memory of several queues together. A queue may use only as many bytes as then
// remain free, apart from MinShare or a single read. A resource that hangs therefore takes at most
// half of what the others have left, and never stops their reads.
type Pool struct {
	size  func() int64
	used  atomic.Int64
	whole *Pool // nil unless the pool is a Part
}

// NewPool returns a pool. size returns its current size in bytes, and must not block.
func NewPool(size func() int64) *Pool { return &Pool{size: size} }

// Part returns a pool for queues that hang together, and could so exhaust p. Its size is what the other
// parts leave of p, but at least a quarter of p. The parts together can therefore exceed p.
func (p *Pool) Part() *Pool {
	part := &Pool{whole: p}
	part.size = func() int64 {
		size := p.size()
		others := p.used.Load() - part.used.Load()
		return max(size-others, size/4)
	}
	return part
}

// allows reports whether a queue may grow to a number of bytes. A nil pool allows any.
func (p *Pool) allows(bytes int64) bool {
	return p == nil || bytes <= max(MinShare, p.size()-p.used.Load())
}

func (p *Pool) charge(bytes int64) {
	for ; p != nil; p = p.whole {
		p.used.Add(bytes)
	}
}

// Slots applies the rule of a Pool to work that is dropped instead of waiting: each holder takes at most
// half of the slots that the others leave. It is safe for concurrent use.
type Slots[K comparable] struct {
	mu   sync.Mutex
	free int
	held map[K]int
}

// NewSlots returns n free slots.
func NewSlots[K comparable](n int) *Slots[K] { return &Slots[K]{free: n, held: map[K]int{}} }

// Take reports whether a holder has got another slot, which it must then release.
func (s *Slots[K]) Take(holder K) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.held[holder] >= s.free {
		return false
	}
	s.free--
	s.held[holder]++
	return true
}

// Release frees one of a holder's slots.
func (s *Slots[K]) Release(holder K) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.free++
	s.held[holder]--
	if s.held[holder] == 0 {
		delete(s.held, holder)
	}
}
