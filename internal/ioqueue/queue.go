// Package ioqueue admits reads to a slow resource, such as a disk or a bucket, by their cost.
//
// A read enters the resource's Queue before anything is allocated for it, and leaves when the
// resource has delivered. A waiting read holds no thread and no buffer. Users take turns, and
// background work gets one turn after every clientTurns of theirs.
//
// A read must not wait in a queue while it holds a place in another queue of the same layer.
// EnterAll admits a read that needs several.
//
// Writes, copies, changes and replies use such queues too, and this package calls them all reads.
package ioqueue

import (
	"container/list"
	"context"
	"fmt"
	"sync"
	"time"

	"github.com/hawserfs/hawser/cluster"
)

const (
	// clientTurns is how many reads of clients may pass a background read that is first in its line.
	clientTurns = 7
	// MaxWait is the longest that a client's read waits. NFS clients then retry, before their
	// request would time out or count as stuck.
	MaxWait = 30 * time.Second
)

// ErrBusy reports that a read has waited too long for its turn, or has met an Interrupt. The resource may be healthy.
var ErrBusy = fmt.Errorf("too many reads are waiting: %w", cluster.EAGAIN)

// A Cost is what a read occupies while it runs, or the sum for several reads.
type Cost struct {
	Reads int   // requests to the resource; at least 1, unless the queue bounds only memory
	Bytes int64 // memory
}

// Plus returns the sum of two costs.
func (c Cost) Plus(d Cost) Cost { return Cost{c.Reads + d.Reads, c.Bytes + d.Bytes} }

func (c Cost) negated() Cost { return Cost{-c.Reads, -c.Bytes} }

// A Queue bounds the cost of the running reads. A read that exceeds the limit runs alone.
// It is safe for concurrent use.
type Queue struct {
	pool *Pool // may be nil

	mu      sync.Mutex // never held during a wait
	limit   Cost
	running Cost
	guests  Cost           // of the reads that had their turn in another queue; see EnterAll
	lines   map[User]*line // of the users that wait
	turns   list.List      // the lines of clients, in the order of their turns
	passed  int            // turns of clients since the first background read began to wait
	stats   Stats          // only Waiting, Admitted and Waited
}

// A line holds the waiters of one user, in the order of their arrival.
type line struct {
	waiters list.List
	turn    *list.Element // in Queue.turns; nil for background work
}

type waiter struct {
	user     User
	cost     Cost
	since    time.Time
	place    *list.Element // in its line; nil once it has left the line
	admitted chan struct{}
}

// New returns a queue that shares the memory of pool, which may be nil.
func New(limit Cost, pool *Pool) *Queue {
	return &Queue{pool: pool, limit: limit, lines: map[User]*line{}}
}

// SetLimit changes the limit. Running reads continue.
func (q *Queue) SetLimit(limit Cost) {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.limit = limit
	q.dispatch()
}

// TryEnter admits a read if there is room and nobody waits. The caller must then call Leave.
func (q *Queue) TryEnter(c Cost) bool {
	q.mu.Lock()
	defer q.mu.Unlock()
	return q.stats.Waiting == 0 && q.take(c)
}

// HalfFree reports whether the running reads and one more would take at most half of what the queue may admit.
func (q *Queue) HalfFree(c Cost) bool {
	q.mu.Lock()
	defer q.mu.Unlock()
	sum := q.running.Plus(c)
	return q.fits(sum, sum)
}

// Enter waits for the turn of a user's read. It fails with ErrBusy or the error of ctx. Otherwise
// the caller must call Leave.
func (q *Queue) Enter(ctx context.Context, u User, c Cost) error {
	if q.TryEnter(c) {
		return nil
	}
	return q.wait(ctx, q.enqueue(u, c), patience(ctx, u), interruption(ctx))
}

// Await is Enter for work that must not be refused. It fails only when ctx ends.
func (q *Queue) Await(ctx context.Context, u User, c Cost) error {
	if q.TryEnter(c) {
		return nil
	}
	return q.wait(ctx, q.enqueue(u, c), nil, nil)
}

func (q *Queue) wait(ctx context.Context, w *waiter, expired <-chan time.Time, interrupted <-chan struct{}) error {
	err := ErrBusy
	select {
	case <-w.admitted:
		return nil
	case <-expired:
	case <-interrupted:
	case <-ctx.Done():
		err = ctx.Err()
	}
	if !q.withdraw(w) {
		return nil
	}
	return err
}

// patience returns a channel that receives when a read must stop waiting. A read keeps half of its
// time for the resource. In a long line, every read would otherwise start just before its
// deadline, and none would finish.
func patience(ctx context.Context, u User) <-chan time.Time {
	if deadline, ok := ctx.Deadline(); ok {
		return time.After(min(time.Until(deadline)/2, MaxWait))
	}
	if u.Client {
		return time.After(MaxWait)
	}
	return nil
}

// Leave ends a read that was admitted with a cost.
func (q *Queue) Leave(c Cost) {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.charge(&q.running, c.negated())
	q.dispatch()
}

func (q *Queue) enqueue(u User, c Cost) *waiter {
	w := &waiter{user: u, cost: c, since: time.Now(), admitted: make(chan struct{})}
	q.mu.Lock()
	defer q.mu.Unlock()
	l := q.lines[u]
	if l == nil {
		l = new(line)
		q.lines[u] = l
		if u.Client {
			l.turn = q.turns.PushBack(l)
		} else {
			q.passed = 0
		}
	}
	w.place = l.waiters.PushBack(w)
	q.stats.Waiting++
	q.dispatch()
	return w
}

// withdraw takes a waiter out of its line. It returns false if the waiter has been admitted.
func (q *Queue) withdraw(w *waiter) bool {
	q.mu.Lock()
	defer q.mu.Unlock()
	if w.place == nil {
		return false
	}
	q.remove(w)
	q.dispatch()
	return true
}

// dispatch admits waiters until the next one does not fit. No smaller read overtakes that waiter,
// which could otherwise wait forever. The caller holds mu, as for the methods below.
func (q *Queue) dispatch() {
	for l := q.nextLine(); l != nil; l = q.nextLine() {
		w := l.waiters.Front().Value.(*waiter)
		if !q.take(w.cost) {
			return
		}
		if w.user.Client {
			q.passed++
			q.turns.MoveToBack(l.turn)
		} else {
			q.passed = 0
		}
		q.remove(w)
		close(w.admitted)
	}
}

// nextLine returns the line whose turn it is, or nil if nobody waits.
func (q *Queue) nextLine() *line {
	background, first := q.lines[Background], q.turns.Front()
	if first == nil || background != nil && q.passed >= clientTurns {
		return background
	}
	return first.Value.(*line)
}

func (q *Queue) remove(w *waiter) {
	l := q.lines[w.user]
	l.waiters.Remove(w.place)
	w.place = nil
	q.stats.Waiting--
	q.stats.Waited += time.Since(w.since)
	if l.waiters.Len() > 0 {
		return
	}
	delete(q.lines, w.user)
	if l.turn != nil {
		q.turns.Remove(l.turn)
	}
}

// take starts a read if it fits.
func (q *Queue) take(c Cost) bool {
	if !q.fits(q.running, c) {
		return false
	}
	q.charge(&q.running, c)
	q.stats.Admitted++
	return true
}

// fits reports whether an account has room for a read. An empty account takes any read, so a waiter
// always has a running read before it, whose Leave reconsiders the waiter.
func (q *Queue) fits(account, c Cost) bool {
	sum := account.Plus(c)
	return account == Cost{} || sum.Reads <= q.limit.Reads && sum.Bytes <= q.limit.Bytes && q.pool.allows(sum.Bytes)
}

func (q *Queue) charge(account *Cost, c Cost) {
	*account = account.Plus(c)
	q.pool.charge(c.Bytes)
}
