// Package fence stops a front-end from executing or answering requests for an identity
// (a virtual NFS server) that another node may have taken over.
//
// A handler calls Enter, executes the request, calls AwaitLease, and then calls Leave.
// If Enter or AwaitLease returns false, it closes the connection without a reply.
package fence

import (
	"context"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hawserfs/hawser/internal/ioqueue"
	"github.com/hawserfs/hawser/internal/wait"
)

// A Gate admits the requests of one identity and holds their replies while the serving
// lease is not valid. It is safe for concurrent use. While the gate is open and the
// lease is valid, requests pass without locking or allocating.
type Gate struct {
	inFlight atomic.Int64 // requests
	state    atomic.Int32
	mu       sync.Mutex
	changed  chan struct{} // closed when state changes; under mu
	idle     wait.Signal   // capacity 1; signaled when the last request leaves a gate that is not open

	cohort   atomic.Pointer[Cohort] // of the requests that start now
	settling chan struct{}          // capacity 1; serializes Settle

	// Waits ends the requests' waits in queues. Work inside the gate uses a context that is bound to it.
	Waits ioqueue.Interrupt
}

// States of a Gate.
const (
	open   = iota
	paused // new requests wait
	closed // final: no request is executed or answered
)

// Init prepares an open gate. Call it once, before any other method.
func (g *Gate) Init() {
	g.changed = make(chan struct{})
	g.idle = wait.NewSignal()
	g.settling = make(chan struct{}, 1)
	g.cohort.Store(new(Cohort))
}

// Enter admits a request, blocking while the gate is paused. It returns false if the
// gate is closed or ctx ends during the wait. Otherwise the caller must call Leave.
func (g *Gate) Enter(ctx context.Context) bool {
	for {
		g.inFlight.Add(1)
		if g.state.Load() == open {
			return true
		}
		g.Leave()
		g.mu.Lock()
		changed, now := g.changed, g.state.Load()
		g.mu.Unlock()
		switch now {
		case closed:
			return false
		case open:
			continue
		}
		select {
		case <-changed:
		case <-ctx.Done():
			return false
		}
	}
}

// Leave ends a request that Enter admitted.
func (g *Gate) Leave() {
	if g.inFlight.Add(-1) == 0 && g.state.Load() != open {
		g.idle.Notify()
	}
}

// Pause makes new requests wait for Resume or Close. Requests in flight complete.
func (g *Gate) Pause() { g.transition(paused) }

// Resume reopens a paused gate.
func (g *Gate) Resume() {
	g.Waits.Clear()
	g.transition(open)
}

// Close permanently rejects requests and replies. It reports whether this call closed the gate.
func (g *Gate) Close() bool { return g.transition(closed) }

// IsOpen reports whether the gate admits requests.
func (g *Gate) IsOpen() bool { return g.state.Load() == open }

// IsPaused reports whether new requests wait.
func (g *Gate) IsPaused() bool { return g.state.Load() == paused }

// IsClosed reports whether Close has been called.
func (g *Gate) IsClosed() bool { return g.state.Load() == closed }

// transition sets the state unless the gate is closed, and reports whether it changed.
func (g *Gate) transition(to int32) bool {
	g.mu.Lock()
	defer g.mu.Unlock()
	if now := g.state.Load(); now == to || now == closed {
		return false
	}
	g.state.Store(to)
	close(g.changed)
	g.changed = make(chan struct{})
	return true
}

// Patience is how long a handoff or a stop lets requests wait in queues. Their clients are then told to
// retry, which delays a Linux client of NFSv3 by five seconds.
const Patience = time.Second

// Drain waits until no request is in flight, or returns the error of ctx. Call it
// after Pause or Close, from one goroutine at a time.
func (g *Gate) Drain(ctx context.Context) error {
	overdue := time.After(Patience)
	for g.inFlight.Load() != 0 {
		select {
		case <-g.idle:
		case <-overdue:
			g.Waits.Raise()
		case <-ctx.Done():
			return ctx.Err()
		}
	}
	return nil
}

// A Cohort counts the running requests that started between two calls of Settle.
type Cohort struct{ running atomic.Int64 }

// Track counts a request for Settle, until Done is called on the result.
func (g *Gate) Track() *Cohort {
	c := g.cohort.Load()
	c.running.Add(1)
	return c
}

// Done ends a request of the cohort.
func (c *Cohort) Done() { c.running.Add(-1) }

// Settle waits for the tracked requests that started before the call, or returns the error of ctx.
// Unlike Drain, it lets new requests in. A later call does not wait again for those that outlast ctx.
func (g *Gate) Settle(ctx context.Context) error {
	select {
	case g.settling <- struct{}{}:
		defer func() { <-g.settling }()
	case <-ctx.Done():
		return ctx.Err()
	}
	for earlier := g.cohort.Swap(new(Cohort)); earlier.running.Load() != 0; {
		if !wait.Sleep(ctx, PollInterval) {
			return ctx.Err()
		}
	}
	return nil
}

// PollInterval is how often blocked work rechecks the serving lease.
const PollInterval = 5 * time.Millisecond

// AwaitLease holds a reply until valid reports that this node has the serving lease;
// without it, another node may already have answered.
// It returns false if the gate is closed or ctx ends first: the reply must be dropped.
func (g *Gate) AwaitLease(ctx context.Context, valid func() bool) bool {
	if g.state.Load() != closed && valid() {
		return true
	}
	t := time.NewTicker(PollInterval)
	defer t.Stop()
	for g.state.Load() != closed {
		if valid() {
			return g.state.Load() != closed
		}
		g.mu.Lock()
		changed := g.changed
		g.mu.Unlock()
		select {
		case <-t.C:
		case <-changed:
		case <-ctx.Done():
			return false
		}
	}
	return false
}
