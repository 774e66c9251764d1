// Package places keeps a part of each budget of requests free of requests that cannot be refused.
//
// A proposed change may still commit, so its request has to wait for as long as its volume has no
// quorum. If such requests held all slots of a session, the server could answer none, and the
// client could send nothing for its other volumes. That must be prevented before the loss of the quorum
// is known. So each budget has fewer places than it admits requests, and a request takes a place before it
// begins. The remaining requests have changed nothing, and can still be refused; see shared.Identity.TakePlaces.
package places

import (
	"context"

	"golang.org/x/sync/semaphore"
)

// A Pool holds the places of one budget. A nil Pool has no limit.
type Pool struct {
	size int64
	free *semaphore.Weighted
}

func newPool(size int64) *Pool { return &Pool{size: size, free: semaphore.NewWeighted(size)} }

// OfCalls returns the places of a budget of n calls. It spares the nearest number to a sixteenth of them.
func OfCalls(n int) *Pool { return newPool(int64(n - (n+8)/16)) }

// OfMemory returns the places of a budget of n bytes. It spares a quarter, because small calls use
// the same memory without taking places.
func OfMemory(n int64) *Pool { return newPool(n - n/4) }

// maxPools counts a session, a connection, a client's memory and the node's memory.
const maxPools = 4

// A Ticket lists the places that one request needs. All requests must list their pools in the same
// order. The zero value needs none.
type Ticket struct {
	needs        [maxPools]need
	listed, held int // the first held needs are met
}

type need struct {
	pool *Pool
	n    int64
}

// Need adds n places of p, or all of them if it has fewer.
func (t *Ticket) Need(p *Pool, n int) {
	if p != nil {
		t.needs[t.listed] = need{pool: p, n: min(int64(n), p.size)}
		t.listed++
	}
}

// TryTake takes places without waiting, and reports whether the ticket has all that it needs.
func (t *Ticket) TryTake() bool {
	for _, next := range t.needs[t.held:t.listed] {
		if !next.pool.free.TryAcquire(next.n) {
			return false
		}
		t.held++
	}
	return true
}

// Take waits in turn for the missing places, or until ctx ends.
func (t *Ticket) Take(ctx context.Context) {
	for _, next := range t.needs[t.held:t.listed] {
		if next.pool.free.Acquire(ctx, next.n) != nil {
			return
		}
		t.held++
	}
}

// Complete reports whether the ticket has all places that it needs.
func (t *Ticket) Complete() bool { return t.held == t.listed }

// Release returns the places, and empties the ticket.
func (t *Ticket) Release() {
	for _, met := range t.needs[:t.held] {
		met.pool.free.Release(met.n)
	}
	*t = Ticket{}
}
