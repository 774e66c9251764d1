package lockwait

import "context"

// These methods serve protocols in which the server takes the lock on the waiter's behalf,
// so that a waiter must be removed when its client gives up.

// Waiting reports whether w is queued.
func (q *Queue) Waiting(w Waiter) bool {
	q.table.mu.Lock()
	defer q.table.mu.Unlock()
	return q.table.entries[w] != nil
}

// Cancel removes the waiters that match, whichever server they belong to. match must not
// call the Queue.
func (q *Queue) Cancel(ctx context.Context, match func(*Waiter) bool) {
	t := q.table
	t.change(ctx, func() (updates []update) {
		for _, e := range t.entries {
			if match(&e.Waiter) {
				updates = append(updates, update{e.Waiter, granted, e.arrival, t.stamp()})
			}
		}
		for _, u := range updates {
			t.apply(u)
		}
		return updates
	})
}

// Renew keeps the server's active waiters from expiring, for clients that never retry.
// Call it at least every 30 s.
func (q *Queue) Renew(ctx context.Context) {
	t := q.table
	t.change(ctx, func() (updates []update) {
		now := t.now()
		for w, e := range t.entries {
			due := e.probed || now-e.refreshed > lifetime/2
			if w.Server == q.server && e.status == active && due {
				updates = append(updates, t.set(w, active).update)
			}
		}
		return updates
	})
}
