package exports

import (
	"context"
	"fmt"
	"log/slog"
	"sync"
	"time"

	"golang.org/x/time/rate"
)

const (
	refreshAfter  = time.Minute     // an older answer is used while it is looked up again
	expireAfter   = 5 * time.Minute // an older answer grants nothing
	retryAfter    = 5 * time.Second // after a failure
	lookupTimeout = 15 * time.Second
	maxCached     = 1 << 16 // per cache
)

// A lookupCache runs one kind of lookup in the background and keeps the answers.
type lookupCache[K comparable, V any] struct {
	what       string
	fetch      func(context.Context, K) (V, error)
	maxRunning int
	log        *slog.Logger
	warn       rate.Sometimes
	ctx        context.Context
	cancel     context.CancelFunc
	wg         sync.WaitGroup

	mu      sync.Mutex
	entries map[K]*cached[V]
	running int
}

type cached[V any] struct {
	value        V
	expires, due time.Time
	running      bool
	last         attempt
}

// An attempt is a lookup that has no answer: it has failed, or is yet to finish.
type attempt struct {
	err     error // of the last lookup that finished
	started time.Time
	done    chan struct{} // nil if it could not start yet
}

func newLookupCache[K comparable, V any](what string, maxRunning int, log *slog.Logger, fetch func(context.Context, K) (V, error)) *lookupCache[K, V] {
	ctx, cancel := context.WithCancel(context.Background())
	return &lookupCache[K, V]{
		what: what, fetch: fetch, maxRunning: maxRunning, log: log, warn: rate.Sometimes{Interval: time.Minute},
		ctx: ctx, cancel: cancel, entries: map[K]*cached[V]{},
	}
}

// get returns the last answer without blocking. If there is none, or it has expired, get
// also returns the attempt to obtain one.
func (c *lookupCache[K, V]) get(key K, now time.Time) (V, *attempt) {
	c.mu.Lock()
	defer c.mu.Unlock()
	e := c.entries[key]
	if e == nil {
		c.evict()
		e = &cached[V]{last: attempt{started: now}}
		c.entries[key] = e
	}
	if !e.running && !now.Before(e.due) && c.running < c.maxRunning && c.ctx.Err() == nil {
		c.running++
		e.running, e.last.started, e.last.done = true, now, make(chan struct{})
		c.wg.Go(func() { c.lookup(key, e) })
	}
	if now.Before(e.expires) {
		return e.value, nil
	}
	last := e.last
	return e.value, &last
}

// evict drops a random entry from a full cache.
func (c *lookupCache[K, V]) evict() {
	for key := range c.entries {
		if len(c.entries) < maxCached {
			return
		}
		delete(c.entries, key)
	}
}

func (c *lookupCache[K, V]) lookup(key K, e *cached[V]) {
	ctx, cancel := context.WithTimeout(c.ctx, lookupTimeout)
	defer cancel()
	value, err := c.fetch(ctx, key)
	if err != nil {
		err = fmt.Errorf("failed to look up %s %v: %w", c.what, key, err)
		if c.ctx.Err() == nil {
			c.warn.Do(func() { c.log.Warn("name lookup for an export failed; will retry", "err", err) })
		}
	}
	now := time.Now()
	c.mu.Lock()
	defer c.mu.Unlock()
	c.running--
	close(e.last.done)
	e.running, e.last.err, e.last.done, e.due = false, err, nil, now.Add(retryAfter)
	if err == nil {
		e.value, e.due, e.expires = value, now.Add(refreshAfter), now.Add(expireAfter)
	}
}

func (c *lookupCache[K, V]) close() {
	c.mu.Lock()
	c.cancel()
	c.mu.Unlock()
	c.wg.Wait()
}
