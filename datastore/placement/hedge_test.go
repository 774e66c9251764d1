package placement

import (
	"context"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hawserfs/hawser/cluster"
)

// TestBurstHedgesOnlyOutliers: large puts hedge around one slow store, but not when all are slow.
func TestBurstHedgesOnlyOutliers(t *testing.T) {
	for _, slow := range [][]cluster.StoreID{{1}, {1, 2, 3, 4}} {
		synctest.Test(t, func(t *testing.T) {
			w := stripeWorld(t, 4)
			w.hedge = 200 * time.Millisecond
			for id := range cluster.StoreID(4) {
				w.slow[id+1] = 10 * time.Millisecond
			}
			for _, id := range slow {
				w.slow[id] = 400 * time.Millisecond
			}
			p := w.place()
			var wg sync.WaitGroup
			for unit := range uint64(4) {
				wg.Go(func() {
					o := Options{Copies: 2, Cycle: Stripe{1, unit}}
					if _, _, err := p.Place(bg, 1, o, w.alloc, [][]byte{make([]byte, minChained)}, nil); err != nil {
						t.Error(err)
					}
				})
			}
			wg.Wait()
			if got := p.Counters().Hedged; (got > 0) != (len(slow) == 1) {
				t.Errorf("%d hedges with the slow stores %v", got, slow)
			}
		})
	}
}

// TestHedgeAllowsForBlobSize completes a put of 1 MiB while a larger one is late. The larger one may be hedged only
// if it is slow for its size.
func TestHedgeAllowsForBlobSize(t *testing.T) {
	for took, hedged := range map[time.Duration]bool{time.Second: false, 5 * time.Second: true} {
		synctest.Test(t, func(t *testing.T) {
			w := stripeWorld(t, 4)
			w.hedge = 200 * time.Millisecond
			slowAll := func(d time.Duration) {
				w.mu.Lock()
				defer w.mu.Unlock()
				for id := range cluster.StoreID(4) {
					w.slow[id+1] = d
				}
			}
			p := w.place()
			p.cfg.Ping = func(context.Context, string) error { return nil }
			put := func(n int) {
				if _, _, err := p.Place(bg, 1, Options{Copies: 2}, w.alloc, [][]byte{make([]byte, n)}, nil); err != nil {
					t.Error(err)
				}
			}
			var wg sync.WaitGroup
			slowAll(took)
			wg.Go(func() { put(cluster.MaxBlob) })
			synctest.Wait()
			slowAll(100 * time.Millisecond)
			put(1 << 20)
			wg.Wait()
			if got := p.Counters().Hedged > 0; got != hedged {
				t.Errorf("a put of %v was hedged: %v", took, got)
			}
		})
	}
}
