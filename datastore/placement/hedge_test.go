package placement

import (
	"context"
	"fmt"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/datastore/blob"
	"github.com/hawserfs/hawser/datastore/checksum"
	"github.com/hawserfs/hawser/datastore/segment"
	"github.com/hawserfs/hawser/internal/wait"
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
					if _, _, err := p.Place(bg, 1, o, w.alloc, [][]byte{make([]byte, minChained)}); err != nil {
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
			monitorOf(p).ping = func(context.Context, string) error { return nil }
			put := func(n int) {
				if _, _, err := p.Place(bg, 1, Options{Copies: 2}, w.alloc, [][]byte{make([]byte, n)}); err != nil {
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

// checkpoint has eight writers put 40 large blobs each to the sets of two of six stores, of which store 1 is
// local. A copy takes as long as delay says. It returns the number of hedges and the time that all puts took.
func checkpoint(t *testing.T, delay func(id cluster.StoreID, elapsed time.Duration) time.Duration) (uint64, time.Duration) {
	w, began := stripeWorld(t, 6), time.Now()
	w.hedge, w.local[1] = 200*time.Millisecond, true
	p := w.place()
	p.cfg.Client = delayedPuts{w, func(id cluster.StoreID) time.Duration { return delay(id, time.Since(began)) }}
	monitorOf(p).ping = func(context.Context, string) error { return nil }
	data := [][]byte{make([]byte, minChained)}
	var wg sync.WaitGroup
	for writer := range uint64(8) {
		wg.Go(func() {
			for unit := range uint64(40) {
				o := Options{Copies: 2, Striped: true, Stripe: Stripe{1, writer + unit}}
				if _, _, err := p.Place(bg, 1, o, w.alloc, data); err != nil {
					t.Error(err)
				}
			}
		})
	}
	wg.Wait()
	return p.Counters().Hedged, time.Since(began)
}

// delayedPuts is a Client that delays each put before it passes it on.
type delayedPuts struct {
	Client
	delay func(cluster.StoreID) time.Duration
}

func (d delayedPuts) Put(ctx context.Context, addr string, id cluster.StoreID, k cluster.BlobKey, m blob.PutOptions, s checksum.Sums, data [][]byte) (segment.Usage, error) {
	if !wait.Sleep(ctx, d.delay(id)) {
		return segment.Usage{}, ctx.Err()
	}
	return d.Client.Put(ctx, addr, id, k, m, s, data)
}

// TestFullLinksAreNotHedged has remote copies take ever longer, and unevenly so, while local ones stay fast.
func TestFullLinksAreNotHedged(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		hedges, _ := checkpoint(t, func(id cluster.StoreID, elapsed time.Duration) time.Duration {
			if id == 1 {
				return time.Millisecond
			}
			queue := min(time.Second+elapsed/2, 3*time.Second)
			return queue * time.Duration(4+id) / 6
		})
		if hedges != 0 {
			t.Errorf("%d puts were hedged", hedges)
		}
	})
}

// TestSlowDiskDelaysNoCheckpoint slows down or hangs one disk, from the start or after it has completed some puts.
// The other disks take 50 ms, so the checkpoint needs 2 s without a fault.
func TestSlowDiskDelaysNoCheckpoint(t *testing.T) {
	for _, bad := range []cluster.StoreID{1, 3} {
		for _, slow := range []time.Duration{250 * time.Millisecond, 350 * time.Millisecond, 500 * time.Millisecond, 3 * time.Second, time.Hour} {
			for _, from := range []time.Duration{0, time.Second} {
				run(t, fmt.Sprintf("store %d takes %v after %v", bad, slow, from), func(t *testing.T) {
					_, took := checkpoint(t, func(id cluster.StoreID, elapsed time.Duration) time.Duration {
						if id == bad && elapsed >= from {
							return slow
						}
						return 50 * time.Millisecond
					})
					if took > 3*time.Second {
						t.Errorf("the checkpoint took %v", took)
					}
				})
			}
		}
	}
}
