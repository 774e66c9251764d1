package placement

import (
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
