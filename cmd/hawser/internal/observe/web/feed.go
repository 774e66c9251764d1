package web

import (
	"context"
	"fmt"
	"strings"
	"sync"
	"time"

	"github.com/hawserfs/hawser/cmd/hawser/internal/api"
)

const (
	queryTimeout = time.Minute
	// staleAfter is how long a feed may be overdue before the page says so.
	staleAfter = 15 * time.Second
)

// A feed caches the result of one query. Feeds are independent, so that one that waits for
// a quorum does not hold up the others.
type feed[T any] struct {
	interval time.Duration
	query    func(context.Context) (T, error) // never runs concurrently

	mu      sync.Mutex
	running bool
	started time.Time
	updated time.Time // of value
	value   T
	missing []string // what value omits
	err     error
}

// refresh starts the query in wg, unless it is running or not yet due.
func (f *feed[T]) refresh(ctx context.Context, wg *sync.WaitGroup) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.running || f.err == nil && time.Since(f.started) < f.interval {
		return
	}
	f.running, f.started = true, time.Now()
	wg.Go(func() {
		ctx, cancel := context.WithTimeout(ctx, queryTimeout)
		defer cancel()
		var missing []string
		value, err := f.query(api.AllowPartial(ctx, func(reason string) { missing = append(missing, reason) }))
		f.mu.Lock()
		defer f.mu.Unlock()
		if f.running, f.err = false, err; err == nil {
			f.value, f.missing, f.updated = value, missing, time.Now()
		}
	})
}

// A reading is a feed's last value.
type reading[T any] struct {
	Value T
	Time  time.Time // of Value
	Known bool      // the query has ever succeeded
	Stale string    // why Value is missing, old or incomplete; empty if it is current
}

func (f *feed[T]) read() reading[T] {
	f.mu.Lock()
	defer f.mu.Unlock()
	r := reading[T]{Value: f.value, Time: f.updated, Known: !f.updated.IsZero()}
	reason := "the cluster has not answered yet"
	if f.err != nil {
		reason = f.err.Error()
	}
	switch age := time.Since(f.updated); {
	case !r.Known:
		r.Stale = "Unavailable: " + reason
	case f.err != nil || age > f.interval+staleAfter:
		r.Stale = fmt.Sprintf("Not updated for %v: %s", age.Round(time.Second), reason)
	case len(f.missing) > 0:
		r.Stale = "Incomplete: " + strings.Join(f.missing, "; ")
	}
	return r
}
