package exports

import (
	"context"
	"fmt"
	"net/netip"
	"sync"
	"time"

	"github.com/hawserfs/hawser/internal/lastgood"
)

const (
	refreshAfter  = time.Minute     // an older answer is used while it is looked up again
	expireAfter   = 5 * time.Minute // an older answer is used only after a lookup has failed or is overdue
	overdueAfter  = 5 * time.Second
	retryAfter    = 5 * time.Second // after a failure
	lookupTimeout = 15 * time.Second
	maxCached     = 1 << 16 // per cache
)

// A listing is the answer to a lookup: a host's addresses, an address's names, or a netgroup's members.
type listing interface {
	[]netip.Addr | []string | map[string]bool
}

// A lookupCache runs one kind of lookup in the background and keeps the answers.
type lookupCache[K comparable, V listing] struct {
	kept       lastgood.Table[V]
	former     lastgood.Table[V] // the last answers of DNS that were not empty
	fetch      func(context.Context, K) (V, error)
	maxRunning int
	ctx        context.Context
	cancel     context.CancelFunc
	wg         sync.WaitGroup

	mu      sync.Mutex
	entries map[K]*cached[V]
	running int
	failed  time.Time // when the latest lookup failed; zero if it succeeded
}

type cached[V any] struct {
	value        V
	expires, due time.Time
	recalled     time.Time // when the last good answer was last consulted for an overdue lookup
	running      bool
	last         attempt
}

// An attempt is a lookup that has no answer: it has failed, or is yet to finish.
type attempt struct {
	service lastgood.Service
	err     error // of the last lookup that finished
	started time.Time
	done    chan struct{} // nil if it could not start yet
}

func newLookupCache[K comparable, V listing](kept lastgood.Table[V], maxRunning int, fetch func(context.Context, K) (V, error)) *lookupCache[K, V] {
	ctx, cancel := context.WithCancel(context.Background())
	former := kept
	former.Kind = "former " + kept.Kind
	return &lookupCache[K, V]{kept: kept, former: former, fetch: fetch, maxRunning: maxRunning, ctx: ctx, cancel: cancel, entries: map[K]*cached[V]{}}
}

// get returns the last answer without blocking. If there is none, or it has expired, get
// also returns the attempt to obtain one.
func (c *lookupCache[K, V]) get(key K, now time.Time) (V, *attempt) {
	c.mu.Lock()
	defer c.mu.Unlock()
	e := c.entries[key]
	if e == nil {
		c.evict()
		e = &cached[V]{value: c.kept.Last(fmt.Sprint(key)).Value, last: attempt{service: c.kept.Service, started: now}}
		c.entries[key] = e
	}
	if !e.running && !now.Before(e.due) && c.running < c.maxRunning && c.ctx.Err() == nil {
		c.running++
		e.running, e.last.started, e.last.done = true, now, make(chan struct{})
		c.wg.Go(func() { c.lookup(key, e) })
	}
	if !now.Before(e.expires) && now.Sub(e.recalled) >= retryAfter && c.isOverdue(e, now) {
		e.recalled = now
		e.fallBack(c.kept.Overdue(fmt.Sprint(key)), now)
	}
	if now.Before(e.expires) {
		return e.value, nil
	}
	last := e.last
	return e.value, &last
}

// isOverdue reports whether an entry's lookup takes too long, or cannot start because failing lookups take all places.
func (c *lookupCache[K, V]) isOverdue(e *cached[V], now time.Time) bool {
	if e.running {
		return now.Sub(e.last.started) >= overdueAfter
	}
	return !now.Before(e.due) && now.Sub(c.failed) < 2*lookupTimeout
}

// fallBack uses the last good answer, if that is valid. It does so only briefly, so
// that a client which returns after the outage is looked up before it gets access.
func (e *cached[V]) fallBack(a lastgood.Answer[V], now time.Time) {
	if !a.Found || !a.Valid() {
		return
	}
	e.value, e.expires = a.Value, now.Add(refreshAfter)
	if a.Until.Before(e.expires) {
		e.expires = a.Until
	}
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
	var answer lastgood.Answer[V]
	if c.ctx.Err() == nil {
		answer, err = c.settle(fmt.Sprint(key), value, err)
	}
	now := time.Now()
	c.mu.Lock()
	defer c.mu.Unlock()
	c.running--
	close(e.last.done)
	e.running, e.last.err, e.last.done, e.due = false, err, nil, now.Add(retryAfter)
	if err == nil {
		e.value, e.due, e.expires = value, now.Add(refreshAfter), now.Add(expireAfter)
		c.failed = time.Time{}
	} else {
		e.fallBack(answer, now)
		c.failed = now
	}
}

// settle returns the answer to use after a lookup. A missing netgroup remains a failure: if it counted as
// empty, an outage that looks like a removal would give its hosts a later rule, which may grant more.
// The same holds for a netgroup that may lack some members.
func (c *lookupCache[K, V]) settle(key string, value V, err error) (lastgood.Answer[V], error) {
	answer, err := c.kept.Settle(key, value, err)
	switch {
	case answer.Partial:
		return lastgood.Answer[V]{}, err
	case err == nil && !answer.Found:
		return c.kept.Settle(key, value, lastgood.ErrMissing)
	case err == nil && c.kept.Service == lastgood.DNS:
		c.keepFormer(key, value)
	}
	return answer, err
}

// keepFormer renews the last answer that was not empty. Health names a key that has lost its answer, if requests wait.
func (c *lookupCache[K, V]) keepFormer(key string, value V) {
	if len(value) > 0 {
		c.former.Remember(key, value)
	} else if last := c.former.Last(key); last.Found {
		c.former.Remember(key, last.Value)
		_, _ = c.kept.Settle(key, value, lastgood.ErrMissing) // only notes the failure
	}
}

func (c *lookupCache[K, V]) close() {
	c.mu.Lock()
	c.cancel()
	c.mu.Unlock()
	c.wg.Wait()
}
