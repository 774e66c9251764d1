package blobcache

import "github.com/hawserfs/hawser/internal/cacheindex"

// Contains reports whether all of [off, off+n) is in memory or being loaded.
// It does not count as a use.
func (c *Cache) Contains(k Key, off, n uint32) bool {
	for end := off + n; off < end; {
		s := c.shard(k, off)
		s.mu.Lock()
		f := s.index.Find(cacheindex.Key(k), off)
		s.mu.Unlock()
		if f == nil {
			return false
		}
		off = f.End
	}
	return true
}

// CanProtect reports whether there is room for Prefetch to protect about n more bytes. It judges by the
// shard of the frame at off.
func (c *Cache) CanProtect(k Key, off, n uint32) bool {
	s := c.shard(k, off)
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.index.CanReserve(int64(n))
}

// CanGuess reports whether there is room to read ahead for a reader who may stop at once. The shards
// are alike, so it judges by the one that any number selects.
func (c *Cache) CanGuess(number uint64) bool {
	s := &c.shards[number%uint64(len(c.shards))]
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.index.CanGuess()
}

// A Miss describes the loads that a read needs.
type Miss struct {
	Loads int
	Bytes int64 // of their buffers
	Lower bool  // the lower tier is expected to serve them all
}

// Missing returns what Acquire would load now. It does not count as a use.
func (c *Cache) Missing(k Key, size, off, n uint32, wide bool) Miss {
	m := Miss{Lower: c.lower != nil}
	for end := min(off+n, size); off < end; {
		s := c.shard(k, off)
		s.mu.Lock()
		f, r := s.find(cacheindex.Key(k), size, off, end, wide)
		s.mu.Unlock()
		if f == nil {
			m.Loads++
			m.Bytes += int64(bufferSize(r.Len()))
			m.Lower = m.Lower && c.lower.Contains(k, r.Off, r.Len())
		}
		off = r.End
	}
	return m
}

// Lookup is Acquire without loading. If any byte is missing, it returns dst and false,
// and counts nothing.
func (c *Cache) Lookup(dst []Part, k Key, off, n uint32) ([]Part, bool) {
	first := len(dst)
	for end := off + n; off < end; {
		s := c.shard(k, off)
		s.mu.Lock()
		f := s.index.Find(cacheindex.Key(k), off)
		if f == nil {
			s.mu.Unlock()
			for _, p := range dst[first:] {
				release(p.f)
			}
			clear(dst[first:])
			return dst[:first], false
		}
		f.Value.refs.Add(1)
		p := Part{f: f, lo: off, hi: min(end, f.End)}
		if p.hi == end {
			s.hit(p)
		}
		s.mu.Unlock()
		dst, off = append(dst, p), p.hi
	}
	for i := first; i < len(dst)-1; i++ { // the last part is counted already
		s := c.shard(k, dst[i].lo)
		s.mu.Lock()
		s.hit(dst[i])
		s.mu.Unlock()
	}
	return dst, true
}

func (s *shard) hit(p Part) {
	s.hits++
	if p.f.Cached() {
		s.index.Read(p.f, p.hi-p.lo)
	}
}
