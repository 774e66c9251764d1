package placement

import (
	"context"
	"slices"
	"sync/atomic"
	"time"

	"github.com/hawserfs/hawser/cluster"
)

const (
	putsPerHedge = 10 // successful puts that earn one hedge
	hedgeBurst   = 32 // hedges that can be saved up
	// reviewInterval is how often a late put checks the stores it waits for.
	reviewInterval = 50 * time.Millisecond
)

// A hedgeBudget bounds the traffic that hedging adds. The zero value is full.
type hedgeBudget struct{ debt atomic.Int64 }

func (b *hedgeBudget) spend() bool { return b.add(putsPerHedge) }

func (b *hedgeBudget) earn() { b.add(-1) }

func (b *hedgeBudget) add(n int64) bool {
	for {
		debt := b.debt.Load()
		if debt+n < 0 || debt+n > hedgeBurst*putsPerHedge {
			return false
		}
		if b.debt.CompareAndSwap(debt, debt+n) {
			return true
		}
	}
}

// pending returns the members that have not answered yet.
func (a *attempt) pending() (ids []cluster.StoreID) {
	for i, id := range a.set.Members {
		if !a.done[i].Load() {
			ids = append(ids, id)
		}
	}
	return ids
}

// viable returns the running attempts that wait for no unavailable store.
func (w *put) viable() (list []*attempt) {
	for _, a := range w.running {
		if !slices.ContainsFunc(a.pending(), w.p.unavailable) {
			list = append(list, a)
		}
	}
	return list
}

// review handles a put that is late. It fails over if every attempt waits for an
// unavailable store, and may hedge otherwise. An error ends the put.
func (w *put) review(ctx context.Context) error {
	for _, a := range w.running {
		a.bypassStalled(w.p.responseTimeout())
		for i, id := range a.set.Members {
			if !a.done[i].Load() {
				w.p.diagnose(ctx, id, a.directWait(i))
			}
		}
	}
	switch viable := w.viable(); {
	case len(viable) == 0:
		if set, ok := w.next(w.sets); ok && !slices.ContainsFunc(set.Members, w.p.unavailable) {
			return w.begin(ctx, set)
		}
		if w.coded != nil { // the caller can write replicas instead
			return w.noSet()
		}
	case !w.hedged && viable[0].age() >= w.p.puts.hedge(w.p.cfg.Hedge) && !w.congested(viable[0]):
		return w.hedge(ctx, viable[0])
	}
	return nil
}

// A bulkLoad tracks the large puts of this node.
type bulkLoad struct {
	inFlight  atomic.Int32
	completed stamp
	latency   atomic.Int64 // of the last one to complete, in ns per MiB
}

func (b *bulkLoad) observe(d time.Duration) {
	b.latency.Store(int64(d))
	b.completed.set()
}

// perMiB returns the time that an attempt has taken for each MiB of its blob. A smaller blob counts as 1 MiB.
func (w *put) perMiB(a *attempt) time.Duration {
	const mib = 1 << 20
	return a.age() * mib / time.Duration(max(w.len, mib))
}

// congested reports whether a late attempt is one of several large puts that are all slow. A
// burst saturates the links before the average latency shows it, and a hedge would add to the load.
// A stream has blobs of 1 to 4 MiB, whose times on a full link differ as much, so it compares the times per MiB.
func (w *put) congested(a *attempt) bool {
	b, age := &w.p.bulk, w.perMiB(a)
	switch {
	case w.len < minChained:
		return false
	case b.completed.within(a.age()):
		return age < min(4*time.Duration(b.latency.Load()), maxHedge)
	}
	return b.inFlight.Load() > 1 && age < busyResponseTimeout
}

// hedge starts a second attempt beside a slow one, if the budget allows it and a
// set of the same size has none of the slow stores.
func (w *put) hedge(ctx context.Context, a *attempt) error {
	slow := a.slow()
	avoid := func(id cluster.StoreID) bool {
		return slices.Contains(slow, id) || w.p.unavailable(id) || w.p.cfg.Slow(id)
	}
	set, ok := w.next(slices.DeleteFunc(slices.Clone(w.sets), func(s SetInfo) bool {
		return len(s.Members) < len(a.set.Members) || slices.ContainsFunc(s.Members, avoid)
	}))
	if len(slow) == 0 || !ok || !w.p.budget.spend() {
		return nil
	}
	for _, id := range slow {
		w.p.stores.get(id).suspected.set()
	}
	w.hedged = true
	w.p.hedges.Add(1)
	return w.begin(ctx, set)
}
