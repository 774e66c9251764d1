package diskcache

import (
	"errors"
	"io/fs"
	"time"

	"github.com/hawserfs/hawser/internal/cacheindex"
	"github.com/hawserfs/hawser/internal/wait"
	"github.com/hawserfs/hawser/vfs/blobcache"
)

var errFull = errors.New("less than 5% of the file system of cache.disk is free")

// run is the writer.
func (c *Cache) run() {
	defer close(c.stopped)
	for {
		err := c.store.open(c.restore)
		if c.report("open", err); err == nil {
			break
		}
		c.errors.Add(1)
		c.store.close()
		if !wait.Sleep(c.ctx, retryAfter) {
			return
		}
	}
	defer c.store.close()
	defer c.confirm()
	var confirmation <-chan time.Time
	for c.ctx.Err() == nil {
		select {
		case job := <-c.jobs:
			job()
			if n := c.store.unconfirmed(); n >= maxProvisional {
				c.confirm()
			} else if n > 0 && confirmation == nil {
				confirmation = time.After(confirmEvery)
			}
		case <-confirmation:
			c.confirm()
			confirmation = nil
		case <-c.resized:
			c.update(func() {
				c.index.SetLimit(c.sizes.Load().disk)
				c.index.Trim()
			})
		case <-c.ctx.Done():
		}
	}
}

// confirm makes the new files outlast a restart. Until then, they are as readable as the others.
func (c *Cache) confirm() {
	if c.store.unconfirmed() == 0 {
		return
	}
	err := c.store.confirm()
	if errors.Is(err, fs.ErrNotExist) {
		return // someone has deleted the cache's directory
	}
	if err != nil {
		c.errors.Add(1)
	}
	c.report("save", err)
}

// update changes the index, then removes the files of the entries that left it.
func (c *Cache) update(change func()) {
	c.mu.Lock()
	change()
	c.mu.Unlock()
	for _, r := range c.obsolete {
		if c.store.remove(r) != nil {
			c.errors.Add(1) // the next start finds the file again
		}
	}
	c.obsolete = c.obsolete[:0]
}

// restore indexes a file of an earlier run.
func (c *Cache) restore(r cacheindex.Range, pinUntil time.Time) bool {
	c.update(func() {
		if e := c.covering(r); e != nil {
			if e.Range != r {
				c.obsolete = append(c.obsolete, r)
			}
			return
		}
		e := c.newEntry(r)
		e.Value.readable = true
		c.index.Favor(e)
		c.index.Add(e)
		_ = c.index.Pin(e, pinUntil) // a cache that was shrunk keeps the pins that fit
		c.index.Trim()
	})
	return c.ctx.Err() == nil
}

// Offer implements blobcache.Tier. It drops p if the disk does not keep up.
func (c *Cache) Offer(k blobcache.Key, off uint32, p []byte) {
	size := bufferSize(len(p))
	if c.reads.suspended() || c.writes.suspended() || !c.queued.TryAcquire(size) {
		return
	}
	buf := getBuffer(len(p))
	copy(buf, p)
	job := func() {
		_ = c.put(rangeOf(k, off, len(buf)), buf, nil) // put counts and reports errors
		putBuffer(buf)
		c.queued.Release(size)
	}
	select {
	case c.jobs <- job:
	default:
		c.queued.Release(size)
	}
}

// put stores p as r, if the policy admits it. keep is nil unless p comes from a warm-up.
func (c *Cache) put(r cacheindex.Range, p []byte, keep *blobcache.Keep) (err error) {
	guess := keep != nil && keep.Guess
	favor := keep != nil && !guess
	e := c.newEntry(r)
	var pinUntil time.Time
	added := false
	c.update(func() {
		for old := c.covering(r); old != nil; old = c.covering(r) {
			if old.Value.readable {
				return
			}
			if favor = true; old.Range == r {
				pinUntil = old.PinnedUntil()
			}
			c.index.Remove(old)
		}
		switch {
		case favor:
			c.index.Favor(e)
		case guess:
			if !c.index.AdmitGuess(e) {
				return
			}
		case !c.index.Admit(e):
			c.index.Skip(e)
			return
		}
		c.index.Add(e)
		if !guess {
			c.index.Read(e, e.Len())
		}
		c.index.Trim()
		added = e.Cached()
	})
	if !added {
		return nil
	}
	if err = c.freeSpace(); err == nil {
		err = c.store.write(r, p)
	}
	c.writes.record(err)
	c.update(func() {
		if e.Value.readable = err == nil; err != nil {
			c.errors.Add(1)
			c.index.Remove(e)
		} else if !e.Cached() { // freeSpace evicted it
			c.obsolete = append(c.obsolete, r)
		}
	})
	if err == nil && !pinUntil.IsZero() {
		return c.pin(r, pinUntil)
	}
	return err
}

// freeSpace evicts entries while the file system is nearly full. It gives up early, because
// some file systems report freed space late.
func (c *Cache) freeSpace() error {
	for tries := 0; c.store.nearlyFull(); tries++ {
		evicted := false
		c.update(func() { evicted = c.index.EvictOne() })
		if !evicted || tries == cacheindex.Frame/block {
			return errFull
		}
	}
	return nil
}
