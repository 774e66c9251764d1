package repair

import (
	"context"
	"sync/atomic"
	"testing"
	"testing/synctest"

	"github.com/hawserfs/hawser/cluster"
)

// heldPulls counts the pulls in flight, which end only when they are cancelled.
type heldPulls struct {
	Stores
	running atomic.Int32
}

func (h *heldPulls) Pull(ctx context.Context, _ cluster.StoreID, _ Blob, _ Set, _ []cluster.StoreID) (bool, error) {
	h.running.Add(1)
	defer h.running.Add(-1)
	<-ctx.Done()
	return false, ctx.Err()
}

// TestWideningToSlowStore widens a closed set to a slow store. The move must copy one blob at a time, until
// the store is fast again or the data has only one copy within reach.
func TestWideningToSlowStore(t *testing.T) {
	const blobs = 5
	for name, change := range map[string]func(*world){
		"the store is fast": func(w *world) { w.store(3).Slow = false },
		"a member is down":  func(w *world) { w.store(2).is("down") },
	} {
		synctest.Test(t, func(t *testing.T) {
			w := newWorld(t, "1 n1\n2 n2\n3 n3 slow", "1: 1 2 copies=3", blobs)
			w.sets[0].Closed = true
			pulls := &heldPulls{Stores: w}
			cfg := w.config(2)
			cfg.Stores = pulls
			r := New(cfg)
			defer r.resign()
			w.lookUntil(r, func(s Status) bool { return len(s.Moves) == 1 })
			if got := pulls.running.Load(); got != 1 {
				t.Errorf("the slow store gets %d blobs at a time", got)
			}
			change(w)
			w.lookUntil(r, func(s Status) bool { return s.Totals.Begun == 2 })
			if got := pulls.running.Load(); got != blobs {
				t.Errorf("when %s, the move copies %d blobs at a time", name, got)
			}
		})
	}
}
