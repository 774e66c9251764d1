package placement

import (
	"errors"
	"math/rand/v2"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hawserfs/hawser/cluster"
)

// What a lost attempt has left on stores that had room is deleted by the put itself,
// whether it arrives before the attempt is lost or, where a disk is full, later.
func TestPutTakesBack(t *testing.T) {
	for name, setup := range map[string]func(w *world){
		"a full disk, then copies": func(w *world) {
			// A copy that has not begun when the attempt is lost is never sent, so the refusal takes a moment.
			w.putErr[2], w.slow[2] = cluster.ENOSPC, time.Millisecond
			w.slow[1], w.slow[3] = 50*time.Millisecond, 100*time.Millisecond
		},
		"copies, then a full disk":   func(w *world) { w.putErr[2], w.slow[2] = cluster.ENOSPC, 100*time.Millisecond },
		"copies, then a broken disk": func(w *world) { w.putErr[2], w.slow[2] = cluster.EDISK, 100*time.Millisecond },
	} {
		run(t, name, func(t *testing.T) {
			w := newWorld(t, 6, set(1, 3, 1, 2, 3), set(2, 3, 4, 5, 6))
			w.local[1] = true // so that set 1 comes first
			setup(w)
			pl, abandoned := w.mustPut(t, w.place())
			if pl.Set != 2 || len(abandoned) != 1 {
				t.Fatalf("%+v, abandoned %v", pl, abandoned)
			}
			for _, id := range []cluster.StoreID{1, 3} {
				if w.deletions()[id] != 1 {
					t.Errorf("the copy on store %d was not deleted", id)
				}
				if _, err := w.Stat(bg, "", id, cluster.BlobKey{Group: 1, Blob: abandoned[0]}); !errors.Is(err, cluster.ENOBLOB) {
					t.Errorf("store %d has its copy still: %v", id, err)
				}
			}
		})
	}
}

// What a put has returned stays, whatever else it and others take back: here every store
// fails, is full or slow now and then, and two attempts are often under way.
func TestPutKeepsWhatItReturns(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t, 6, set(1, 3, 1, 2, 3), set(2, 3, 4, 5, 6), set(3, 3, 2, 4, 6), set(4, 3, 1, 3, 5))
		w.hedge = time.Millisecond
		var wg sync.WaitGroup
		var mu sync.Mutex
		var all []Placed
		for seed := range uint64(8) {
			rng := rand.New(rand.NewPCG(seed, 0))
			wg.Go(func() {
				for range 48 {
					id := cluster.StoreID(1 + rng.IntN(6))
					w.mu.Lock()
					w.putErr[id] = []error{nil, nil, nil, cluster.ENOSPC, cluster.EDISK}[rng.IntN(5)]
					w.slow[id] = time.Duration(rng.IntN(4)) * time.Millisecond
					w.mu.Unlock()
					// One that knows nothing of the stores tries them all.
					if pl, _, err := w.place().Place(bg, 1, Options{Copies: 3}, w.alloc, data); err == nil {
						mu.Lock()
						all = append(all, pl)
						mu.Unlock()
					}
				}
			})
		}
		wg.Wait()
		taken := 0
		for _, n := range w.deletions() {
			taken += n
		}
		for _, pl := range all {
			for _, id := range w.set(pl.Set).Members {
				if i, err := w.Stat(bg, "", id, cluster.BlobKey{Group: 1, Blob: pl.Blob}); err != nil || i.CRC != pl.CRC {
					t.Errorf("blob %v on store %d: %+v, %v", pl.Blob, id, i, err)
				}
			}
		}
		t.Logf("%d puts succeeded, %d copies were taken back", len(all), taken)
		if len(all) < 15 || taken < 50 {
			t.Errorf("%d puts succeeded, %d copies were taken back: too few to tell", len(all), taken)
		}
	})
}

// deletions lets all attempts end, on the fake clock, and returns the copies deleted per store.
func (w *world) deletions() map[cluster.StoreID]int {
	time.Sleep(linger)
	synctest.Wait()
	return w.deleted
}
