package placement

import (
	"cmp"
	"context"
	"slices"
	"sync/atomic"
	"time"

	"github.com/hawserfs/hawser/cluster"
)

const (
	putsPerHedge = 10 // successful puts that earn one hedge
	hedgeBurst   = 32 // hedges that can be saved up
	// unevenLinks is the factor by which the times of large copies differ between stores when links are full.
	unevenLinks = 8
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
		a.bypassStalled(w.p.responseTimeout(), w.p.cfg.Timeout/2)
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
	case !w.hedged && viable[0].age() >= w.p.puts.hedge(w.p.cfg.Hedge):
		return w.hedge(ctx, viable[0])
	}
	return nil
}

// A bulkLoad tracks the copies of large blobs that this node sends to one store.
type bulkLoad struct {
	inFlight  atomic.Int32
	completed stamp
	latency   atomic.Int64 // moving average, in ns per MiB
}

func (b *bulkLoad) observe(perMiB time.Duration) {
	old := cmp.Or(b.latency.Load(), int64(perMiB))
	b.latency.Store((old + int64(perMiB)) / 2)
	b.completed.set()
}

// perMiB divides a time by the MiB of the put's blob, because a stream has blobs of 1 to 4 MiB, whose
// times on a full link differ as much. A smaller blob counts as 1 MiB.
func (w *put) perMiB(d time.Duration) time.Duration {
	const mib = 1 << 20
	return d * mib / time.Duration(max(w.len, mib))
}

// keepsUp reports whether a store that a large attempt awaits is within unevenLinks of the median of the other
// remote stores. The attempt is then late because links are full, and a hedge would add to their load.
// Only a copy that was completed during the attempt shows that a store is fast, because a burst fills
// the links before any average shows it. With no other store to compare, the links are not to blame.
// Nor are they if the others are quick, so Config.Hedge counts against the store. Without that, a disk that is
// not slow enough for Status.Slow would set the pace of a checkpoint on idle links.
func (w *put) keepsUp(a *attempt, id cluster.StoreID) bool {
	own, age := w.p.stores.get(id), a.age()
	var others []time.Duration
	for key, st := range w.p.stores.m.Range {
		other, b := key.(cluster.StoreID), &st.(*store).bulk
		foreign := b.inFlight.Load() // the copies of other puts
		if slices.Contains(a.set.Members, other) {
			foreign--
		}
		switch {
		case other == id || w.p.cfg.Client.Local(other):
		case b.completed.within(age):
			others = append(others, time.Duration(b.latency.Load()))
		case foreign > 0:
			others = append(others, w.p.cfg.Timeout)
		}
	}
	slices.Sort(others)
	silence := age
	if own.bulk.completed.within(age) {
		silence = time.Duration(now() - own.bulk.completed.at.Load())
	}
	lag := max(w.perMiB(silence), time.Duration(own.bulk.latency.Load()))
	return len(others) > 0 && lag+w.perMiB(w.p.cfg.Hedge) < unevenLinks*others[(len(others)-1)/2]
}

// hedge starts a second attempt beside a slow one, if the budget allows it and a
// set of the same size has none of the slow stores.
func (w *put) hedge(ctx context.Context, a *attempt) error {
	slow := slices.DeleteFunc(a.slow(), func(id cluster.StoreID) bool { return w.len >= minChained && w.keepsUp(a, id) })
	if len(slow) == 0 {
		return nil
	}
	avoid := func(id cluster.StoreID) bool {
		return slices.Contains(slow, id) || w.p.unavailable(id) || w.p.slow(id)
	}
	set, ok := w.next(slices.DeleteFunc(slices.Clone(w.sets), func(s SetInfo) bool {
		return len(s.Members) < len(a.set.Members) || slices.ContainsFunc(s.Members, avoid)
	}))
	if !ok || !w.p.budget.spend() {
		return nil
	}
	for _, id := range slow {
		w.p.stores.get(id).suspected.set()
	}
	w.hedged = true
	w.p.hedges.Add(1)
	return w.begin(ctx, set)
}
