package lockwait

import (
	"context"
	"errors"
	"maps"
	"slices"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/hawserfs/hawser/internal/lanes"
)

const (
	maxNotifying = 64                     // callbacks in flight
	clientShare  = maxNotifying / 4       // callbacks in flight to one client
	rescanAfter  = 100 * time.Millisecond // while a lock is reserved, or after an error
	sweepEvery   = time.Second
)

// Run notifies the server's waiters in turn and expires old entries, until ctx ends.
func (q *Queue) Run(ctx context.Context) {
	defer q.attach()()
	var calls errgroup.Group
	calls.SetLimit(maxNotifying)
	defer func() { _ = calls.Wait() }() // no call returns an error
	var scans lanes.Set[File]
	defer scans.Wait()
	scanned := make(chan scanResult)
	lines := clientLines{sending: map[uint64]int{}, waiting: map[uint64][]update{}}
	sweep := time.NewTicker(sweepEvery)
	defer sweep.Stop()
	var rescan <-chan time.Time
	unsettled := map[File]struct{}{}
	for {
		var due []update
		select {
		case <-ctx.Done():
			return
		case <-sweep.C:
			due = q.sweep()
		case <-q.wakeDue:
			if q.server.Protocol == NLM {
				q.Renew(ctx) // answers the probes
			}
			due = q.sweep()
		case <-rescan:
			for f := range unsettled {
				q.Released(f)
			}
			clear(unsettled)
			rescan = nil
		case <-q.scanDue:
			for _, f := range q.takeDirty() {
				scans.Add(f.Volume, f, func() { q.scanFor(ctx, f, scanned) })
			}
		case result := <-scanned:
			due = result.due
			if result.again {
				unsettled[result.file] = struct{}{}
			}
		}
		if rescan == nil && len(unsettled) > 0 {
			rescan = time.After(rescanAfter)
		}
		for _, u := range due {
			if !lines.admit(u) {
				continue
			}
			calls.Go(func() error {
				for more := true; more; u, more = lines.next(u.Client) {
					q.notify(ctx, u)
				}
				return nil
			})
		}
	}
}

// A scanResult is what scan has returned for a file.
type scanResult struct {
	file  File
	due   []update
	again bool
}

// scanFor scans f for Run, which must not wait for a volume itself.
func (q *Queue) scanFor(ctx context.Context, f File, results chan<- scanResult) {
	due, again := q.scan(ctx, f)
	select {
	case results <- scanResult{file: f, due: due, again: again}:
	case <-ctx.Done():
	}
}

// clientLines holds the notices that exceed their client's share, so that a silent client delays only its own.
type clientLines struct {
	mu      sync.Mutex
	sending map[uint64]int // goroutines, by client
	waiting map[uint64][]update
}

// admit reports whether the caller must start a sender for u. Otherwise a running sender gets u from next.
// The share does not apply if the line is full.
func (l *clientLines) admit(u update) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	line := l.waiting[u.Client]
	if l.sending[u.Client] < clientShare || len(line) >= maxClientWaiters {
		l.sending[u.Client]++
		return true
	}
	l.waiting[u.Client] = append(line, u)
	return false
}

// next returns a client's next notice, or false if the sender must end.
func (l *clientLines) next(client uint64) (update, bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if line := l.waiting[client]; len(line) > 0 {
		l.waiting[client] = line[1:]
		return line[0], true
	}
	l.sending[client]--
	if l.sending[client] == 0 {
		delete(l.sending, client)
		delete(l.waiting, client)
	}
	return update{}, false
}

// attach subscribes q to changes, and schedules the waiters that it inherits.
func (q *Queue) attach() (detach func()) {
	t := q.table
	t.mu.Lock()
	defer t.mu.Unlock()
	t.queues[q] = struct{}{}
	for f := range t.files {
		q.schedule(f)
	}
	return func() {
		t.mu.Lock()
		defer t.mu.Unlock()
		delete(t.queues, q)
	}
}

func (q *Queue) takeDirty() []File {
	q.table.mu.Lock()
	defer q.table.mu.Unlock()
	defer clear(q.dirty)
	return slices.Collect(maps.Keys(q.dirty))
}

// sweep expires old entries and returns the server's pending wake-ups.
func (q *Queue) sweep() (due []update) {
	t := q.table
	t.mu.Lock()
	defer t.mu.Unlock()
	now := t.now()
	for _, e := range t.entries {
		switch {
		case now-e.refreshed > lifetime:
			t.remove(e)
		case e.wake && e.Server == q.server:
			e.wake = false
			due = append(due, e.update)
		}
	}
	return due
}

// candidates returns f's active waiters, up to the last one of this server.
func (q *Queue) candidates(f File) (list []update) {
	q.table.mu.Lock()
	defer q.table.mu.Unlock()
	end := 0
	for _, e := range q.table.files[f] {
		if e.status == active {
			if list = append(list, e.update); e.Server == q.server {
				end = len(list)
			}
		}
	}
	return list[:end]
}

// scan returns the server's waiters on f that are to be notified, and suspends those that
// missed their turn. again asks for another scan even if nothing changes.
func (q *Queue) scan(ctx context.Context, f File) (due []update, again bool) {
	list := q.candidates(f)
	if len(list) == 0 {
		return nil, false
	}
	if q.observe(ctx, list) != nil {
		return nil, true
	}
	t := q.table
	t.change(ctx, func() (updates []update) {
		now := t.now()
		var reserving []*entry
		for i := range list {
			e, ok := t.current(&list[i])
			if !ok {
				break // the change has scheduled another scan
			}
			if e.Server == q.server && e.freeSince != 0 {
				again = true
				blocks := func(o *entry) bool { return o.conflicts(&e.Waiter) }
				switch {
				case e.notified && !e.reserves(now):
					updates = append(updates, t.set(e.Waiter, suspended).update)
				case e.notified, now-e.freeSince < probeAfter && slices.ContainsFunc(reserving, blocks):
				case e.parked != nil:
					e.notified = true
					e.parked.Notify()
				default:
					e.notified = true
					due = append(due, e.update)
				}
			}
			if e.reserves(now) {
				reserving = append(reserving, e)
			}
		}
		return updates
	})
	return due, again
}

// notify calls a waiter back. If that fails, the next waiter gets the turn at once.
func (q *Queue) notify(ctx context.Context, u update) {
	err := q.backend.Notify(ctx, u.Callback)
	t := q.table
	t.change(ctx, func() []update {
		e := t.entries[u.Waiter]
		if e == nil || e.status == active && e.version != u.version {
			return nil // the client has retried meanwhile
		}
		e.wake = e.wake || errors.Is(err, ErrUnreachable)
		if err != nil && e.status == active {
			return []update{t.set(e.Waiter, suspended).update}
		}
		return nil
	})
}
