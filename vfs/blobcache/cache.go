// Package blobcache caches parts of blobs in memory, above an optional second tier.
// A blob never changes, so the cache needs no invalidation.
package blobcache

import (
	"context"
	"errors"
	"sync"
	"sync/atomic"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/internal/cacheindex"
)

const (
	// Block is the unit in which parts of a blob are loaded and kept, in bytes.
	Block = 4 << 10
	// Frame is the most that is loaded at once, in bytes.
	Frame = 1 << 20

	// A cache has a shard per shardSize bytes, up to shards. Smaller shards would hold
	// too few frames for the admission policy.
	shards    = 64
	shardSize = 128 << 20
	// frameOverhead is the memory of a frame's entry, channel and share of the index and history.
	frameOverhead = 608
)

// A Key names a blob.
type Key struct {
	Group cluster.GroupID
	Blob  cluster.BlobID
}

// A Load fills dst from a blob at offset off.
type Load func(ctx context.Context, dst []byte, off uint32) error

// ErrKeptElsewhere is the result of a Load that has succeeded, if another node's cache is to keep
// the bytes. They then stay in memory only if they are read again, and do not enter the lower tier.
// The Load of Warm must not return it.
var ErrKeptElsewhere = errors.New("another cache keeps the loaded bytes")

// A Cache keeps parts of blobs up to a number of bytes, bookkeeping included.
// An evicted part occupies additional memory until it is released.
type Cache struct {
	shards  []shard
	limit   *atomic.Int64
	lower   Tier // may be nil
	passing bool // see Passing

	memoryView, passingView *Cache
}

type shard struct {
	mu                       sync.Mutex
	index                    *cacheindex.Index[frameData]
	hits, misses, prefetches uint64
	_                        [24]byte // fills the CPU cache line
}

// New returns a cache of limit bytes above lower, which may be nil.
func New(limit int64, lower Tier) *Cache {
	n := min(max(limit/shardSize, 1), shards)
	c := &Cache{shards: make([]shard, n), limit: new(atomic.Int64), lower: lower}
	c.memoryView = &Cache{shards: c.shards, limit: c.limit}
	c.passingView = &Cache{shards: c.shards, limit: c.limit, passing: true}
	c.limit.Store(limit)
	for i := range c.shards {
		c.shards[i].index = cacheindex.New(limit/n, release)
	}
	return c
}

// MemoryOnly returns a view of c whose loads neither read nor fill the lower tier.
func (c *Cache) MemoryOnly() *Cache { return c.memoryView }

// Passing returns a view like MemoryOnly that keeps a whole frame only from its second read on.
func (c *Cache) Passing() *Cache { return c.passingView }

// Limit returns the size of the cache in memory, in bytes.
func (c *Cache) Limit() int64 { return c.limit.Load() }

// Resize changes the size of the cache in memory, and evicts what no longer fits. The number of
// shards stays. It must not be called concurrently with itself.
func (c *Cache) Resize(limit int64) {
	if c.limit.Swap(limit) == limit {
		return
	}
	for i := range c.shards {
		s := &c.shards[i]
		s.mu.Lock()
		s.index.SetLimit(limit / int64(len(c.shards)))
		s.index.Trim()
		s.mu.Unlock()
	}
}

// Drop frees the memory of a blob of size bytes that nobody will read again. Acquired parts stay valid.
func (c *Cache) Drop(k Key, size uint32) {
	for off := uint32(0); off < size; off += Frame {
		s := c.shard(k, off)
		s.mu.Lock()
		s.index.RemoveFrame(cacheindex.Key(k), off)
		s.mu.Unlock()
	}
}

func (c *Cache) shard(k Key, off uint32) *shard {
	// Blob ids are consecutive, so mix all their bits with the SplitMix64 finalizer.
	h := uint64(k.Blob) + uint64(k.Group)<<48 + uint64(off/Frame)*0x9e3779b97f4a7c15
	h = (h ^ h>>30) * 0xbf58476d1ce4e5b9
	h = (h ^ h>>27) * 0x94d049bb133111eb
	return &c.shards[(h^h>>31)%uint64(len(c.shards))]
}

// Acquire appends the parts that make up [off, off+n) of a blob of size bytes
// to dst, each with a reference. It loads the missing blocks and, if wide, the
// rest of their frame. start runs a load, at once or in a goroutine.
func (c *Cache) Acquire(dst []Part, k Key, size, off, n uint32, wide bool, load Load, start func(func())) []Part {
	for end := min(off+n, size); off < end; {
		s := c.shard(k, off)
		s.mu.Lock()
		f, missed := c.frameAt(s, cacheindex.Key(k), size, off, end, wide)
		stop := min(end, f.End)
		if missed {
			s.misses++
			if f.End-stop >= Block {
				s.index.Reserve(f, f.End-off)
			}
		} else {
			s.hits++
		}
		f.Value.refs.Add(1)
		s.index.Read(f, stop-off)
		s.index.Trim()
		s.mu.Unlock()
		if missed {
			start(func() { c.fill(s, f, load) })
		}
		dst = append(dst, Part{f: f, lo: off, hi: stop})
		off = stop
	}
	return dst
}

// Prefetch loads what Acquire would, and protects it from eviction until it is read.
// At most half of the cache is protected in this way.
func (c *Cache) Prefetch(k Key, size, off, n uint32, wide bool, load Load, start func(func())) {
	for end := min(off+n, size); off < end; {
		s := c.shard(k, off)
		s.mu.Lock()
		f, missed := c.frameAt(s, cacheindex.Key(k), size, off, end, wide)
		expected := min(end, f.End) - off
		if missed {
			s.prefetches++
			if wide {
				expected = f.End - off
			}
		}
		s.index.Reserve(f, expected)
		s.index.Trim()
		s.mu.Unlock()
		if missed {
			start(func() { c.fill(s, f, load) })
		}
		off = f.End
	}
}

// frameAt returns the frame for the start of [off, end). If missed, the frame is new
// and the caller must fill it.
func (c *Cache) frameAt(s *shard, k cacheindex.Key, size, off, end uint32, wide bool) (f *frame, missed bool) {
	f, r := s.find(k, size, off, end, wide)
	if f != nil {
		return f, false
	}
	f = newFrame(r)
	if c.passing && r.Len() == Frame {
		s.index.AdmitPassing(f)
	} else {
		s.index.Admit(f)
	}
	s.index.Add(f)
	return f, true
}

// find returns the frame for the start of [off, end) and its range, or nil and the range to load.
//
// Files that are packed together share their boundary blocks. Each file's frame gets its
// own copy of those, so that a hit does not depend on the neighbours being cached.
func (s *shard) find(k cacheindex.Key, size, off, end uint32, wide bool) (*frame, cacheindex.Range) {
	frameEnd := min(size, off/Frame*Frame+Frame)
	end = min(end, frameEnd)
	f := s.index.Find(k, off)
	if f != nil && (f.End >= end || f.End-off >= Block || s.index.Find(k, f.End) != nil) {
		return f, f.Range
	}
	r := cacheindex.Range{Key: k, Off: off / Block * Block, End: frameEnd}
	if !wide {
		r.End = min(frameEnd, roundUp(end, Block))
	}
	for next := s.index.Find(k, r.End-1); next != nil && next.Off > off && r.End-next.Off > Block; next = s.index.Find(k, r.End-1) {
		r.End = next.Off
	}
	return nil, r
}

// newFrame returns a frame with references for the cache and for fill.
func newFrame(r cacheindex.Range) *frame {
	f := &frame{Range: r, Cost: int64(bufferSize(r.Len())) + frameOverhead}
	f.Value.done = make(chan struct{})
	f.Value.refs.Store(2)
	return f
}

var errLoadPanicked = cluster.EINTERNAL.Errorf("the load of a cached frame has panicked")

// fill loads a frame. The first reader cannot cancel it, because others may be waiting.
// They must not wait for a load that has panicked either, since the RPC server recovers from that.
func (c *Cache) fill(s *shard, f *frame, load Load) {
	d, k := &f.Value, Key(f.Key)
	d.buf, d.err = getBuffer(f.Len()), errLoadPanicked
	defer s.complete(f)
	d.lower = c.lower != nil && c.lower.Get(k, f.Off, d.buf)
	if d.lower {
		d.err = nil
		return
	}
	d.err = load(context.Background(), d.buf, f.Off)
	if errors.Is(d.err, ErrKeptElsewhere) {
		d.err = nil
		s.mu.Lock()
		s.index.Demote(f)
		s.mu.Unlock()
	} else if d.err == nil && c.lower != nil {
		c.lower.Offer(k, f.Off, d.buf)
	}
}

// complete wakes the readers of a frame whose load has ended. It drops the frame if the load has failed.
func (s *shard) complete(f *frame) {
	d := &f.Value
	if d.err != nil {
		s.mu.Lock()
		s.index.Remove(f)
		s.mu.Unlock()
	}
	d.ready.Store(true)
	close(d.done)
	release(f)
}
