package lockwait

import (
	"context"
	"slices"
	"time"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/internal/wait"
)

// A cycle of waiters does not prove a deadlock. NFSv4 cannot cancel a request, so a program that has given up
// stays in the table, and so does a waiter whose last update was lost. The request that closes a cycle is therefore
// held while the other waiters are probed. An NFSv4 client is called back, and repeats its request only if the
// program still waits. NLM clients cancel their requests, so their server answers for them.
//
// Only the latest arrival of a cycle is held and refused. All nodes agree on that order, so two requests
// never hold each other up, and only one of the programs has to back off.

const (
	// probeTimeout bounds how long a request is held. If an answer is late, the client's next retry probes again.
	probeTimeout = time.Second
	probePoll    = 5 * time.Millisecond
	// maxSearched bounds the waiters whose locks one search reads.
	maxSearched = 128
)

// A Range is a lock that is held on [Start, End].
type Range struct {
	Start, End uint64
	Exclusive  bool
}

// Holdings returns the locks that a waiter's owner has on the waiter's file, or none if they cannot be read.
type Holdings func(*Waiter) []Range

// Deadlocked follows Wait. It reports whether w completes a cycle of owners that wait for each other's locks on
// its file, and then removes w. Each call of read must return Holdings that are at least as new as that call.
func (q *Queue) Deadlocked(ctx context.Context, w Waiter, read func() Holdings) bool {
	t := q.table
	own, earlier, later := t.around(&w)
	if len(earlier)+len(later) == 0 {
		return false
	}
	cycle := findCycle(w, earlier, read())
	if cycle == nil {
		if isNew := own.arrival == own.version; isNew && len(later) > 0 {
			// A later arrival on another node may not have seen w. The probe makes that waiter search again.
			t.probe(ctx, findCycle(w, append(earlier, later...), read()))
		}
		return false
	}
	since := t.probe(ctx, cycle)
	if !t.awaitAnswers(ctx, &own, cycle, since) || findCycle(w, cycle, read()) == nil {
		return false
	}
	q.Cancel(ctx, func(o *Waiter) bool { return *o == w })
	return true
}

// around returns the state of w, and the active waiters of other owners that arrived before and after w.
func (t *Table) around(w *Waiter) (own update, earlier, later []Waiter) {
	t.mu.Lock()
	defer t.mu.Unlock()
	self := t.entries[*w]
	if self == nil {
		return own, nil, nil
	}
	list := &earlier
	for _, e := range t.files[w.File] {
		if e == self {
			list = &later
		} else if e.status == active && e.Owner != w.Owner {
			*list = append(*list, e.Waiter)
		}
	}
	return self.update, earlier, later
}

// findCycle returns the other members of a shortest cycle through w, or nil. It searches from w to the waiters
// that w blocks, so it ends after one lookup if w's owner holds nothing.
func findCycle(w Waiter, others []Waiter, held Holdings) []Waiter {
	type step struct {
		*Waiter
		blocker int // an index into steps
	}
	steps := []step{{Waiter: &w}}
	reached := make([]bool, len(others))
	for i := 0; i < len(steps); i++ {
		holder := steps[i].Waiter
		locks := held(holder)
		if holder.blocks(locks, &w) {
			var cycle []Waiter
			for at := i; at != 0; at = steps[at].blocker {
				cycle = append(cycle, *steps[at].Waiter)
			}
			return cycle
		}
		for j := len(others) - 1; j >= 0 && len(steps) <= maxSearched; j-- {
			if !reached[j] && holder.blocks(locks, &others[j]) {
				reached[j] = true
				steps = append(steps, step{Waiter: &others[j], blocker: i})
			}
		}
	}
	return nil
}

// blocks reports whether one of the locks of w's owner conflicts with the request of o.
func (w *Waiter) blocks(locks []Range, o *Waiter) bool {
	return w.Owner != o.Owner && slices.ContainsFunc(locks, func(l Range) bool {
		return l.Start <= o.End && o.Start <= l.End && (l.Exclusive || o.Exclusive)
	})
}

// probe asks waiters to show that they still wait. Their answers have higher versions than the one that it returns.
func (t *Table) probe(ctx context.Context, waiters []Waiter) (version cluster.Time) {
	t.change(ctx, func() (updates []update) {
		version = t.stamp()
		for _, w := range waiters {
			u := update{Waiter: w, status: probed, version: version}
			t.apply(u)
			updates = append(updates, u)
		}
		return updates
	})
	return version
}

// markProbed passes a probe to the waiter's server, if that runs on this node. It accepts nil, and requires t.mu.
func (t *Table) markProbed(e *entry) {
	for q := range t.queues {
		if e == nil || e.Server != q.server {
			continue
		}
		if e.Server.Protocol == NLM {
			e.probed = true
		} else {
			e.wake = true
		}
		q.wakeDue.Notify()
	}
}

// awaitAnswers reports whether all waiters of a cycle answer a probe in time. It gives up as soon as one of them
// has left, or the held request can have its lock.
func (t *Table) awaitAnswers(ctx context.Context, own *update, cycle []Waiter, since cluster.Time) bool {
	ctx, cancel := context.WithTimeout(ctx, probeTimeout)
	defer cancel()
	for wait.Sleep(ctx, probePoll) {
		intact, answered := t.answers(own, cycle, since)
		if !intact || answered {
			return answered
		}
	}
	return false
}

func (t *Table) answers(own *update, cycle []Waiter, since cluster.Time) (intact, answered bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if e := t.entries[own.Waiter]; e == nil || e.freeSince != 0 {
		return false, false
	}
	answered = true
	for _, w := range cycle {
		e := t.entries[w]
		if e == nil || e.status != active {
			return false, false
		}
		answered = answered && e.version > since
	}
	return true, answered
}
