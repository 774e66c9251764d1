package ids

import (
	"cmp"
	"context"
	"errors"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sync/singleflight"

	"github.com/hawserfs/hawser/internal/lastgood"
)

// Limits bounds a cache and its lookups. Zero fields select the defaults.
type Limits struct {
	TTL     time.Duration // how long an answer is cached (default 5 min)
	Wait    time.Duration // how long a call waits for an answer (default 5 s)
	Max     int           // cached answers (default 65536)
	MaxBusy int           // lookups in flight; further ones wait (default 16)
	Logger  *slog.Logger
	// Kept holds the answers that are used during an outage. By default, they end with the cache.
	Kept *lastgood.Store
}

func (l *Limits) defaults() {
	l.TTL = cmp.Or(l.TTL, 5*time.Minute)
	l.Wait = cmp.Or(l.Wait, 5*time.Second)
	l.Max = cmp.Or(l.Max, 65536)
	l.MaxBusy = cmp.Or(l.MaxBusy, 16)
	l.Logger = cmp.Or(l.Logger, slog.New(slog.DiscardHandler))
	l.Kept = cmp.Or(l.Kept, lastgood.New(lastgood.Config{Logger: l.Logger}))
}

// failTTL is the time before a failed lookup is retried.
const failTTL = 10 * time.Second

// unknownNameTTL is how long an unknown name or id is cached. An SSSD that is offline or stopped denies its users too.
const unknownNameTTL = 30 * time.Second

// retryWait replaces Limits.Wait for stallFor after a lookup has timed out or failed, because a waiting call holds request memory.
const (
	retryWait = 100 * time.Millisecond
	stallFor  = time.Minute
)

// A cache holds the answers of lookups that may hang. A hit takes no lock.
type cache[K comparable, V any] struct {
	Limits
	lookup  func(K) (V, error)
	flight  func(K) string // returns the key that deduplicates concurrent lookups, and that kept uses
	kept    lastgood.Table[V]
	known   sync.Map // K -> *answer[V]
	n       atomic.Int64
	one     singleflight.Group
	busy    chan struct{}
	stalled atomic.Pointer[time.Time] // when a call last timed out; nil if a lookup has succeeded since
}

// An answer is the cached result of a lookup. value is valid if ok is set.
type answer[V any] struct {
	value    V
	ok       bool
	definite bool // the user database gave this answer; false: it has not answered
	overdue  bool // the latest attempt to refresh it has timed out or failed
	expires  time.Time
}

// newCache returns an empty cache. kind is that of its lastgood.Table.
func newCache[K comparable, V any](l Limits, kind string, lookup func(K) (V, error), flight func(K) string) *cache[K, V] {
	l.defaults()
	kept := lastgood.Table[V]{Store: l.Kept, Service: lastgood.Users, Kind: kind}
	return &cache[K, V]{Limits: l, lookup: lookup, flight: flight, kept: kept, busy: make(chan struct{}, l.MaxBusy)}
}

// resolve returns a fresh answer if it can get one in time, else the last good one.
func (c *cache[K, V]) resolve(ctx context.Context, k K) answer[V] {
	cached, _ := c.known.Load(k)
	old, _ := cached.(*answer[V])
	if old != nil && time.Now().Before(old.expires) {
		return *old
	}
	return c.refresh(ctx, k, old)
}

// refresh replaces an expired answer, which may be nil.
func (c *cache[K, V]) refresh(ctx context.Context, k K, old *answer[V]) answer[V] {
	if old == nil {
		old = c.reserve(k)
	}
	timeout := time.After(c.patience(old))
	select {
	case r := <-c.one.DoChan(c.flight(k), func() (any, error) { return c.ask(k), nil }):
		return r.Val.(answer[V])
	case <-ctx.Done():
		return answer[V]{}
	case <-timeout:
	}
	c.stalled.Store(new(time.Now()))
	a := c.fallBack(c.kept.Overdue(c.flight(k)))
	if !a.definite {
		a.expires = time.Now() // the lookup may not have started, so the next call tries again
	}
	c.known.CompareAndSwap(k, old, &a) // later calls must not each wait for the same lookup
	return a
}

// patience returns how long a call waits for the lookup that replaces old.
func (c *cache[K, V]) patience(old *answer[V]) time.Duration {
	stalled := c.stalled.Load()
	othersHang := stalled != nil && time.Since(*stalled) < stallFor
	keyFails := old.overdue && time.Since(old.expires) < stallFor
	if othersHang || keyFails {
		return min(c.Wait, retryWait)
	}
	return c.Wait
}

// fallBack returns what to use until the next attempt, after a lookup has failed.
func (c *cache[K, V]) fallBack(last lastgood.Answer[V]) answer[V] {
	a := answer[V]{overdue: true, expires: time.Now().Add(failTTL)}
	if !last.Valid() {
		c.Kept.NoteWaiting(lastgood.Users)
		return a
	}
	a.value, a.ok, a.definite = last.Value, last.Found, true
	if last.Until.Before(a.expires) {
		a.expires = last.Until
	}
	return a
}

// ask looks k up and caches the answer.
func (c *cache[K, V]) ask(k K) answer[V] {
	select {
	case c.busy <- struct{}{}:
	case <-time.After(c.Wait):
		return c.fallBack(c.kept.Overdue(c.flight(k)))
	}
	v, err := c.lookup(k)
	if errors.Is(err, ErrUnknown) {
		err = lastgood.ErrDenied
	}
	settled, err := c.kept.Settle(c.flight(k), v, err)
	<-c.busy
	a := answer[V]{value: v, ok: settled.Found, definite: true, expires: time.Now().Add(c.TTL)}
	if !a.ok {
		a.expires = time.Now().Add(min(c.TTL, unknownNameTTL))
	}
	if err != nil {
		a = c.fallBack(settled)
	} else {
		c.stalled.Store(nil)
	}
	c.reserve(k) // the cache may have been cleared
	c.known.Store(k, &a)
	return a
}

// reserve returns the entry of a key, and adds an expired one if there is none.
func (c *cache[K, V]) reserve(k K) *answer[V] {
	if entry, known := c.known.Load(k); known {
		return entry.(*answer[V])
	}
	if c.n.Load() >= int64(c.Max) {
		// Clearing the whole cache is crude, but rare, and costs one more lookup per key.
		c.known.Clear()
		c.n.Store(0)
	}
	entry, known := c.known.LoadOrStore(k, new(answer[V]))
	if !known {
		c.n.Add(1)
	}
	return entry.(*answer[V])
}
