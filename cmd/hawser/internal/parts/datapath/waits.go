package datapath

import (
	"context"
	"maps"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hawserfs/hawser/cluster"
)

const (
	maxWaiters = 1 << 16
	// forgetWaiter is longer than any pause between a client's retries.
	forgetWaiter = time.Minute
)

// A waiter is either a file or all puts of a volume with one policy.
type waiter struct {
	volume cluster.VolumeID
	file   cluster.Ino
	puts   cluster.Replication
}

type spaceWait struct {
	began, last time.Time
	progress    uint64
}

// spaceWaits limits how long a waiter is told to wait without progress, whatever the surveys
// predict. Other writers may keep taking the space that returns, or a disk may fail to free it.
type spaceWaits struct {
	limit time.Duration
	inUse atomic.Bool // keeps ordinary puts away from mu

	mu     sync.Mutex
	waits  map[waiter]spaceWait
	pruned time.Time
}

// extend reports whether w may still wait. A new value of progress begins a new wait.
func (t *spaceWaits) extend(w waiter, progress uint64) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.prune()
	now := time.Now()
	x, known := t.waits[w]
	if !known && len(t.waits) >= maxWaiters {
		return false
	}
	if x.progress != progress || now.Sub(x.last) > forgetWaiter {
		x = spaceWait{began: now, progress: progress}
	}
	x.last = now
	if t.waits == nil {
		t.waits = map[waiter]spaceWait{}
	}
	t.waits[w] = x
	t.inUse.Store(true)
	return now.Sub(x.began) < t.limit
}

// restart begins all waits again, because the space that they await cannot return yet.
func (t *spaceWaits) restart() {
	t.mu.Lock()
	defer t.mu.Unlock()
	clear(t.waits)
}

// end forgets the wait of w.
func (t *spaceWaits) end(w waiter) {
	if !t.inUse.Load() {
		return
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	delete(t.waits, w)
	t.prune()
	t.inUse.Store(len(t.waits) > 0)
}

func (t *spaceWaits) prune() {
	if time.Since(t.pruned) > forgetWaiter {
		t.pruned = time.Now()
		maps.DeleteFunc(t.waits, func(_ waiter, x spaceWait) bool { return time.Since(x.last) > forgetWaiter })
	}
}

// The pause after a round is four times as long as the round, within these bounds.
const (
	minRoundPause = 50 * time.Millisecond
	maxRoundPause = 500 * time.Millisecond
)

// rounds shares the calls of a costly function among any number of callers. Unlike a wait.Flight,
// it never returns the result of a call that began before the caller asked.
type rounds[T any] struct {
	run func() T

	mu      sync.Mutex
	last    *round[T] // may not have begun
	closed  bool
	running sync.WaitGroup
}

type round[T any] struct {
	begun  bool // guarded by rounds.mu
	done   chan struct{}
	result T
	rested time.Time // when the next round may begin
}

// next returns the result of the next round.
func (r *rounds[T]) next(ctx context.Context) (result T, _ error) {
	x := r.join()
	if x == nil {
		return result, cluster.EAGAIN.Errorf("the node is stopping")
	}
	select {
	case <-x.done:
		return x.result, nil
	case <-ctx.Done():
		return result, ctx.Err()
	}
}

// join returns a round that has not begun, or nil after close.
func (r *rounds[T]) join() *round[T] {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.closed {
		return nil
	}
	if previous := r.last; previous == nil || previous.begun {
		x := &round[T]{done: make(chan struct{})}
		r.last = x
		r.running.Go(func() { r.play(x, previous) })
	}
	return r.last
}

func (r *rounds[T]) play(x, previous *round[T]) {
	defer close(x.done)
	if previous != nil {
		<-previous.done
		time.Sleep(time.Until(previous.rested))
	}
	r.mu.Lock()
	x.begun = true
	r.mu.Unlock()
	began := time.Now()
	x.result = r.run()
	x.rested = time.Now().Add(min(max(4*time.Since(began), minRoundPause), maxRoundPause))
}

// close waits for the rounds that were requested, and refuses further ones.
func (r *rounds[T]) close() {
	r.mu.Lock()
	r.closed = true
	r.mu.Unlock()
	r.running.Wait()
}
