package blobcache

import (
	"context"
	"time"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/internal/cacheindex"
)

// Keep says how a cache keeps a frame that it warms. With the zero value, the frame counts as read repeatedly.
type Keep struct {
	// PinUntil, unless it is zero, protects the frame from eviction until then.
	PinUntil time.Time
	// Guess means that nobody has asked for the frame. It is loaded only if cacheindex.Index.AdmitGuess finds room.
	Guess bool
}

// Warm loads the frame at off, of n bytes, into the lowest tier.
func (c *Cache) Warm(ctx context.Context, k Key, off, n uint32, keep Keep, load Load) (err error) {
	if off%Frame != 0 || n == 0 || n > Frame {
		return cluster.EINVAL.Errorf("%d bytes at offset %d are not a frame", n, off)
	}
	if c.lower != nil {
		return c.lower.Warm(ctx, k, off, n, keep, load)
	}
	s := c.shard(k, off)
	s.mu.Lock()
	f := s.index.Find(cacheindex.Key(k), off)
	missed := f == nil || f.End < off+n
	if missed {
		f = newFrame(cacheindex.Range{Key: cacheindex.Key(k), Off: off, End: off + n})
	}
	if !keep.Guess {
		s.index.Favor(f)
	} else if !missed || !s.index.AdmitGuess(f) {
		s.mu.Unlock()
		return nil
	}
	if missed {
		s.index.Add(f)
	}
	if !keep.PinUntil.IsZero() {
		err = s.index.Pin(f, keep.PinUntil)
	}
	f.Value.refs.Add(1)
	s.index.Trim()
	s.mu.Unlock()
	defer release(f)
	if missed {
		c.fill(s, f, load)
	}
	if err == nil {
		_, err = (&Part{f: f, lo: off, hi: off}).Wait(ctx)
	}
	return err
}

// KeepWritten copies a new blob of size bytes into memory, as far as cacheindex.Index.AdmitWritten finds room.
// The blob must be committed, and consist of data, which KeepWritten does not retain.
func (c *Cache) KeepWritten(k Key, size uint32, data [][]byte) {
	for off := uint32(0); off < size; off += Frame {
		f := newFrame(cacheindex.Range{Key: cacheindex.Key(k), Off: off, End: min(size, off+Frame)})
		s := c.shard(k, off)
		s.mu.Lock()
		admitted := s.index.AdmitWritten(f)
		if admitted {
			s.index.Add(f)
		}
		s.mu.Unlock()
		if admitted {
			f.Value.buf = getBuffer(f.Len())
			gather(f.Value.buf, data, int(off))
			s.complete(f)
		}
	}
}

// gather fills dst from the concatenation of parts, beginning at off.
func gather(dst []byte, parts [][]byte, off int) {
	for _, p := range parts {
		skipped := min(off, len(p))
		off -= skipped
		dst = dst[copy(dst, p[skipped:]):]
	}
}

// Unpin makes the frame at off evictable again.
func (c *Cache) Unpin(ctx context.Context, k Key, off uint32) error {
	if c.lower != nil {
		return c.lower.Unpin(ctx, k, off)
	}
	s := c.shard(k, off)
	s.mu.Lock()
	defer s.mu.Unlock()
	if f := s.index.Find(cacheindex.Key(k), off); f != nil {
		return s.index.Pin(f, time.Time{})
	}
	return nil
}

// UnpinAll makes all frames evictable again.
func (c *Cache) UnpinAll(ctx context.Context) error {
	if c.lower != nil {
		return c.lower.UnpinAll(ctx)
	}
	for i := range c.shards {
		s := &c.shards[i]
		s.mu.Lock()
		for f := s.index.AnyPinned(); f != nil; f = s.index.AnyPinned() {
			_ = s.index.Pin(f, time.Time{}) // unpinning cannot fail
		}
		s.mu.Unlock()
	}
	return nil
}
