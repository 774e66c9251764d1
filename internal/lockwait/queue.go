package lockwait

import (
	"context"
	"errors"
	"time"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/internal/wait"
)

// pollHold is how long Poll and Pace hold a request. It is short because the request occupies a session's slot,
// and an NFSv4.0 client's opens and closes can queue up behind its LOCK.
const pollHold = 500 * time.Millisecond

// ErrUnreachable is returned by Backend.Notify to have the notification retried later, even if the lock is then taken.
var ErrUnreachable = errors.New("the client has no callback path")

// A Backend connects a Queue to the file system and to a protocol's clients.
type Backend interface {
	// Free reports for each waiter whether its lock could be granted now.
	Free(ctx context.Context, waiters []Waiter) ([]bool, error)
	// Notify asks a waiter's client to retry.
	Notify(ctx context.Context, callback string) error
}

// A Queue is one server's access to a Table. It is safe for concurrent use.
//
// For a blocking request, the server calls Contended and Reserved before it tries the
// lock, and Wait and Pace, or Poll, if the request is denied. It reports every grant with Granted
// and every release, on any node, with Released.
type Queue struct {
	table   *Table
	server  Server
	backend Backend
	scanDue wait.Signal
	wakeDue wait.Signal
	dirty   map[File]struct{} // to be scanned; under table.mu
}

// Queue returns a queue for a server on this node. Its waiters are notified while Run runs.
func (t *Table) Queue(s Server, b Backend) *Queue {
	return &Queue{
		table: t, server: s, backend: b,
		scanDue: wait.NewSignal(), wakeDue: wait.NewSignal(), dirty: map[File]struct{}{},
	}
}

// ahead returns the active waiters that arrived before w and conflict with it.
func (t *Table) ahead(w *Waiter) (all []update) {
	if t.Len() == 0 {
		return nil
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	own := t.entries[*w]
	if own == nil && !t.hasSpace(w) {
		return nil // it would never get a turn
	}
	for _, e := range t.files[w.File] {
		if e == own {
			break
		}
		if e.status == active && e.conflicts(w) {
			all = append(all, e.update)
		}
	}
	return all
}

// Contended reports whether a conflicting waiter is ahead of w. If so, the caller must
// find w's lock free before it calls Reserved: otherwise a release between Reserved and
// the attempt would let w jump the queue.
func (q *Queue) Contended(w Waiter) bool { return len(q.table.ahead(&w)) > 0 }

// Reserved returns an earlier waiter to which w must yield, or nil if it is w's turn.
func (q *Queue) Reserved(ctx context.Context, w Waiter) (*Waiter, error) {
	t := q.table
	ahead := t.ahead(&w)
	if err := q.observe(ctx, ahead); err != nil {
		return nil, err
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	for i := range ahead {
		// A waiter that has changed meanwhile is on the move, and keeps its precedence.
		if e, ok := t.current(&ahead[i]); !ok || e.reserves(t.now()) {
			return &ahead[i].Waiter, nil
		}
	}
	return nil, nil
}

// observe tests the locks of some waiters and records the results.
func (q *Queue) observe(ctx context.Context, list []update) error {
	waiters := make([]Waiter, len(list))
	for i := range list {
		waiters[i] = list[i].Waiter
	}
	free, err := q.backend.Free(ctx, waiters)
	if err != nil {
		return err
	}
	t := q.table
	t.mu.Lock()
	defer t.mu.Unlock()
	now := t.now()
	for i := range list {
		e, ok := t.current(&list[i])
		if !ok {
			continue
		}
		if !free[i] && e.freeSince != 0 {
			t.changed(e.File) // a concurrent test may have had the newer result
		}
		e.observe(free[i], now)
	}
	return nil
}

// Wait queues a denied request whose client can be notified. A retry keeps its place.
func (q *Queue) Wait(ctx context.Context, w Waiter) {
	t := q.table
	t.change(ctx, func() []update {
		e := t.set(w, active)
		if e == nil {
			return nil
		}
		e.wake = false
		return []update{e.update}
	})
}

// Pace follows Wait. If the waiter was denied less than pollHold ago, Pace blocks for up to pollHold, and
// calls retry if the waiter's turn comes in that time. Linux before 4.17 repeats its request without a pause
// once it has been notified, until it has the lock.
func (q *Queue) Pace(ctx context.Context, w Waiter, retry func()) {
	t := q.table
	t.mu.Lock()
	defer t.mu.Unlock()
	e := t.entries[w]
	if e == nil {
		return
	}
	repeated := t.now()-e.denied < cluster.Time(pollHold)
	if repeated && !e.notified {
		turn := wait.NewSignal()
		e.parked = turn
		t.mu.Unlock()
		awaitTurn(ctx, turn, retry)
		t.mu.Lock()
		// A turn that has come too late for retry is given again, with a callback.
		e.parked = nil
		e.observe(false, t.now())
		q.schedule(w.File)
	}
	e.denied = t.now()
}

// awaitTurn calls retry if turn is notified within pollHold.
func awaitTurn(ctx context.Context, turn wait.Signal, retry func()) {
	select {
	case <-turn:
		retry()
	case <-time.After(pollHold):
	case <-ctx.Done():
	}
}

// Poll queues a denied request whose client cannot be notified. No lock is reserved for
// such a client between its polls. Instead, from its second request on, Poll blocks for
// up to pollHold and calls retry if the waiter's turn comes in that time.
func (q *Queue) Poll(ctx context.Context, w Waiter, retry func()) {
	t := q.table
	var turn wait.Signal
	t.change(ctx, func() []update {
		s := suspended
		if t.entries[w] != nil {
			s, turn = active, wait.NewSignal()
		}
		e := t.set(w, s)
		if e == nil {
			return nil
		}
		e.parked = turn
		return []update{e.update}
	})
	if turn == nil {
		return
	}
	awaitTurn(ctx, turn, retry)
	t.change(ctx, func() []update {
		e := t.entries[w]
		if e == nil || e.parked != turn {
			return nil
		}
		e.parked = nil
		return []update{t.set(w, suspended).update}
	})
}

// Granted removes the waiters that a granted lock satisfies. w needs no Callback.
func (q *Queue) Granted(ctx context.Context, w Waiter) {
	t := q.table
	if t.Len() == 0 {
		return
	}
	t.change(ctx, func() (updates []update) {
		for _, e := range t.files[w.File] {
			if e.Client == w.Client && e.Owner == w.Owner && w.Start <= e.Start && e.End <= w.End && (w.Exclusive || !e.Exclusive) {
				updates = append(updates, update{e.Waiter, granted, e.arrival, t.stamp()})
			}
		}
		for _, u := range updates {
			t.apply(u)
		}
		return updates
	})
}

// Released reports that a lock on f was released. It does not block.
func (q *Queue) Released(f File) {
	if t := q.table; t.Len() > 0 {
		t.mu.Lock()
		defer t.mu.Unlock()
		q.schedule(f)
	}
}

// WakeAll calls Backend.Notify for all of the server's waiters, whether or not their locks are free.
// It is for a protocol whose server tries the lock itself.
func (q *Queue) WakeAll() {
	q.table.mu.Lock()
	defer q.table.mu.Unlock()
	for w, e := range q.table.entries {
		e.wake = e.wake || w.Server == q.server
	}
	q.wakeDue.Notify()
}

// HasWaiters reports whether a client waits for a lock.
func (q *Queue) HasWaiters(client uint64) bool {
	q.table.mu.Lock()
	defer q.table.mu.Unlock()
	return q.table.clients[client] > 0
}

// Reconnected reports that a client's callback path is back. Its waiters that may have missed a notice
// get another when their locks are free.
func (q *Queue) Reconnected(ctx context.Context, client uint64) {
	if !q.HasWaiters(client) {
		return
	}
	t := q.table
	t.change(ctx, func() (updates []update) {
		for w, e := range t.entries {
			mayHaveMissed := e.status == suspended || e.notified
			if w.Server == q.server && w.Client == client && mayHaveMissed {
				updates = append(updates, t.set(w, active).update)
			}
		}
		return updates
	})
}

// schedule requires table.mu.
func (q *Queue) schedule(f File) {
	if len(q.table.files[f]) > 0 {
		q.dirty[f] = struct{}{}
		q.scanDue.Notify()
	}
}
