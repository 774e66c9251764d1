// Package runqueue keeps a burst of work from flooding Go's scheduler.
//
// The scheduler has no priorities. A goroutine that sends or answers a heartbeat waits behind all
// that are runnable, several times in each round trip. Thousands of requests that start at once
// therefore cause elections and failovers. A Gate lets work start only while few goroutines are
// runnable in the process, so the backlog waits in front of the gate instead.
//
// Work holds nothing once it has passed. A request that waits for a lock, a recall, a quorum or a
// remote object is not runnable, so it keeps no other request out, and a gate cannot deadlock.
package runqueue

import (
	"runtime"
	"runtime/metrics"
	"sync"
	"sync/atomic"
)

const (
	// perProcessor is how many runnable goroutines for each processor close a gate. That is enough
	// to keep the processors busy between two polls.
	perProcessor = 32
	// maxClosedPolls is the number of polls after which one caller passes in any case, so that work
	// which passes no gate cannot shut the callers out.
	maxClosedPolls = 25
)

// Limit returns the number of runnable goroutines at which a gate closes.
func Limit() int { return perProcessor * runtime.GOMAXPROCS(0) }

// A Gate delays its callers, in order of arrival, while the process has Limit runnable goroutines.
// The zero value is ready for concurrent use.
type Gate struct {
	credit atomic.Int64 // callers that may pass before the next measurement; not positive while any wait

	mu          sync.Mutex
	waiters     []chan struct{}
	closedPolls int // in a row
	sample      [1]metrics.Sample
	room        func() int // replaces the measurement, for tests
}

// Pass returns when the caller may start its work.
func (g *Gate) Pass() {
	if g.credit.Add(-1) >= 0 {
		return
	}
	if turn := g.enqueue(); turn != nil {
		<-turn
	}
}

// enqueue returns a channel that is closed at the caller's turn, or nil if it need not wait.
func (g *Gate) enqueue() <-chan struct{} {
	g.mu.Lock()
	defer g.mu.Unlock()
	if len(g.waiters) == 0 {
		if room := g.measureLocked(); room > 0 {
			g.credit.Store(int64(room - 1))
			return nil
		}
		g.credit.Store(0)
		go g.drain()
	}
	turn := make(chan struct{})
	g.waiters = append(g.waiters, turn)
	return turn
}

// drain lets the waiters pass as room appears, until there are none. It yields between polls
// instead of sleeping, so it follows the pace of the scheduler and leaves no processor idle.
func (g *Gate) drain() {
	for waiting := true; waiting; waiting = g.poll() {
		runtime.Gosched()
	}
}

// poll releases the waiters for which there is room, and reports whether any remain.
func (g *Gate) poll() bool {
	g.mu.Lock()
	defer g.mu.Unlock()
	room := g.measureLocked()
	g.closedPolls++
	if room > 0 || g.closedPolls == maxClosedPolls {
		g.releaseLocked(max(room, 1))
		g.closedPolls = 0
	}
	return len(g.waiters) > 0
}

func (g *Gate) releaseLocked(room int) {
	n := min(room, len(g.waiters))
	for _, turn := range g.waiters[:n] {
		close(turn)
	}
	g.waiters = g.waiters[n:]
	g.credit.Store(int64(room - n))
}

// measureLocked returns how many more goroutines may become runnable.
func (g *Gate) measureLocked() int {
	if g.room != nil {
		return g.room()
	}
	g.sample[0].Name = "/sched/goroutines/runnable:goroutines"
	metrics.Read(g.sample[:])
	return Limit() - int(g.sample[0].Value.Uint64())
}
