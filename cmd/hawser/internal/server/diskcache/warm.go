package diskcache

import (
	"context"
	"errors"
	"io/fs"
	"time"

	"github.com/hawserfs/hawser/internal/cacheindex"
	"github.com/hawserfs/hawser/vfs/blobcache"
)

// jobTimeout bounds how long an operator's request waits for the writer.
const jobTimeout = time.Minute

var errUnavailable = errors.New("the disk cache is starting, stopping or failing: check `hawser status` on that node")

// do runs job in the writer and waits for it. After an error, job may still be running.
func (c *Cache) do(ctx context.Context, job func() error) error {
	ctx, cancel := context.WithTimeoutCause(ctx, jobTimeout, errUnavailable)
	defer cancel()
	done := make(chan error, 1)
	run := func() {
		if ctx.Err() == nil {
			done <- job()
		}
	}
	for jobs := c.jobs; ; jobs = nil {
		select {
		case jobs <- run:
		case err := <-done:
			return err
		case <-ctx.Done():
			return context.Cause(ctx)
		case <-c.ctx.Done():
			return errUnavailable
		}
	}
}

// Warm implements blobcache.Tier. Unless the frame is a guess, it verifies a cached frame and replaces a bad one.
func (c *Cache) Warm(ctx context.Context, k blobcache.Key, off, n uint32, keep blobcache.Keep, load blobcache.Load) error {
	r := rangeOf(k, off, int(n))
	var buf []byte
	store := func() error {
		if err := c.put(r, buf, &keep); err != nil || keep.PinUntil.IsZero() {
			return err
		}
		return c.pin(r, keep.PinUntil)
	}
	done := false
	err := c.do(ctx, func() error {
		buf = getBuffer(int(n))
		if keep.Guess {
			c.update(func() { done = c.covering(r) != nil || !c.index.AdmitGuess(c.newEntry(r)) })
			return nil
		}
		entries := c.lookup(r)
		if done = entries != nil && c.read(entries, r, buf) == nil; !done {
			return nil
		}
		return store()
	})
	if err == nil && !done {
		if err = load(ctx, buf, off); err == nil {
			err = c.do(ctx, store)
		}
	}
	if err == nil {
		putBuffer(buf)
	}
	return err
}

// pin sets the pin of the entry that contains r, or clears it if until is zero.
func (c *Cache) pin(r cacheindex.Range, until time.Time) (err error) {
	var e *entry
	c.update(func() {
		if e = c.covering(r); e != nil {
			err = c.index.Pin(e, until)
		} else if !until.IsZero() {
			err = errFull
		}
	})
	if e == nil || err != nil {
		return err
	}
	if err = c.store.pin(e.Range, until); until.IsZero() && errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	return err
}

// Unpin implements blobcache.Tier.
func (c *Cache) Unpin(ctx context.Context, k blobcache.Key, off uint32) error {
	return c.do(ctx, func() error { return c.pin(rangeOf(k, off, 1), time.Time{}) })
}

// UnpinAll implements blobcache.Tier.
func (c *Cache) UnpinAll(ctx context.Context) error {
	return c.do(ctx, func() error {
		for {
			var e *entry
			if c.update(func() { e = c.index.AnyPinned() }); e == nil {
				return nil
			}
			if err := c.pin(e.Range, time.Time{}); err != nil {
				return err
			}
		}
	})
}
