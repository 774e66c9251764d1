package repair

import (
	"context"
	"slices"
	"time"

	"github.com/hawserfs/hawser/cluster"
)

// Clients write to a reduced set if every complete set has a slow store. Widening that set would send
// them to a new reduced set each time, and open sets are never deleted. Its blobs are therefore transferred
// to a closed set now and then, which no client notices, and the closed set is widened.

// detachEvery is the least time between two such transfers. It bounds the small sets that await their merge.
const detachEvery = 30 * time.Second

// widensToSlow reports whether a move adds a slow store to a set that can lose another member. Such a move
// copies one blob at a time, so that it neither overloads the store nor makes the store count as busy.
func (x storeIndex) widensToSlow(s *Set, reason Reason, to cluster.StoreID) bool {
	if reason != Widen || !x.get(to).Slow {
		return false
	}
	_, up := blank(s.Members, func(id cluster.StoreID) bool { return !x.get(id).Up })
	return up >= 2
}

// setsToDetach returns the open sets whose blobs may be waiting for a copy on a slow store. It omits a set while
// its earlier blobs wait in a closed set.
func setsToDetach(sets []Set, stores []Store) (open []Set) {
	slow := filter(stores, func(d *disk) bool { return d.Slow && d.Up && d.takes() })
	waiting := map[likeness]bool{}
	for i := range sets {
		s := &sets[i]
		mayJoin := func(d disk) bool { return !s.has(d.ID) && suits(s.Disk, &d) }
		reduced := s.Used && len(s.Members) < int(s.Copies)
		switch {
		case !reduced || !slices.ContainsFunc(slow, mayJoin):
		case s.Closed:
			waiting[likenessOf(s)] = true
		case s.State == Writable:
			open = append(open, *s)
		}
	}
	return slices.DeleteFunc(open, func(s Set) bool { return waiting[likenessOf(&s)] })
}

// detachTasks returns the transfers of the blobs of some open sets, if they are due.
func (r *Runner) detachTasks(open []Set, stores storeIndex) (tasks []resizeTask) {
	if time.Since(r.detached) < detachEvery {
		return nil
	}
	z := resizing{volume: r.cfg.Resizer}
	for _, s := range r.atRest(open, stores) {
		if !s.Counted {
			continue
		}
		tasks = append(tasks, func(ctx context.Context) error {
			r.detached = time.Now()
			// The set's present size ends the transfer, although clients keep adding blobs.
			_, err := z.transfer(ctx, &Transfer{From: s.ID, Limit: min(s.Bytes, stores.limit(&s))})
			return err
		})
	}
	return tasks
}
