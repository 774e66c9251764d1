package diskcache

import (
	"context"
	"errors"
	"fmt"
	"io/fs"

	"github.com/hawserfs/hawser/internal/cacheindex"
	"github.com/hawserfs/hawser/vfs/blobcache"
)

var errSlow = fmt.Errorf("reads take longer than %v", readTimeout)

// Get implements blobcache.Tier. It returns within readTimeout.
func (c *Cache) Get(k blobcache.Key, off uint32, dst []byte) bool {
	r := rangeOf(k, off, len(dst))
	if entries := c.lookup(r); entries != nil && !c.reads.suspended() {
		err := c.readInTime(entries, r, dst)
		// A missing or torn file, as after a power cut, does not mean that the disk is failing.
		if !errors.Is(err, fs.ErrNotExist) && !errors.Is(err, errCorrupt) {
			c.reads.record(err)
		}
		if err == nil {
			c.hits.Add(1)
			return true
		}
	}
	c.misses.Add(1)
	return false
}

// Contains implements blobcache.Tier.
func (c *Cache) Contains(k blobcache.Key, off, n uint32) bool {
	if c.reads.suspended() {
		return false
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.entriesOf(rangeOf(k, off, int(n))) != nil
}

// lookup is entriesOf, and records the use of the entries.
func (c *Cache) lookup(r cacheindex.Range) []*entry {
	c.mu.Lock()
	defer c.mu.Unlock()
	entries := c.entriesOf(r)
	for _, e := range entries {
		c.index.Read(e, e.Len()) // the first read of these bytes preceded their Offer
	}
	return entries
}

// entriesOf returns the entries that make up r, or nil if there is a gap. The caller holds mu.
func (c *Cache) entriesOf(r cacheindex.Range) (entries []*entry) {
	for off := r.Off; off < r.End; {
		e := c.index.Find(r.Key, off)
		if e == nil || !e.Value.readable {
			return nil
		}
		entries, off = append(entries, e), e.End
	}
	return entries
}

// readInTime reads through a buffer of its own, because a read that timed out may still
// complete after the caller has reused dst.
func (c *Cache) readInTime(entries []*entry, r cacheindex.Range, dst []byte) error {
	ctx, cancel := context.WithTimeout(context.Background(), readTimeout)
	defer cancel()
	if charge := max(bufferSize(len(dst)), minReadCharge); c.reading.Acquire(ctx, charge) == nil {
		buf, done := getBuffer(len(dst)), make(chan error, 1)
		go func() {
			defer c.reading.Release(charge)
			done <- c.read(entries, r, buf)
		}()
		select {
		case err := <-done:
			if err == nil {
				copy(dst, buf)
			}
			putBuffer(buf)
			return err
		case <-ctx.Done():
		}
	}
	c.errors.Add(1)
	return errSlow
}

// read fills dst with r. It marks an entry that it cannot read, for the writer to replace.
func (c *Cache) read(entries []*entry, r cacheindex.Range, dst []byte) error {
	off := r.Off
	for _, e := range entries {
		end := min(e.End, r.End)
		if err := c.store.read(e.Range, off, dst[off-r.Off:end-r.Off]); err != nil {
			c.mu.Lock()
			if e.Value.readable = false; e.Cached() {
				c.errors.Add(1)
			}
			c.mu.Unlock()
			return err
		}
		off = end
	}
	return nil
}
