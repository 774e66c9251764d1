package placement

import (
	"context"
	"errors"
	"io"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hawserfs/hawser/cluster"
)

// threeNodes returns the sets of a three-node cluster and a Placement with the
// default timing. The nodes at the frozen addresses do not respond to pings.
func threeNodes(t *testing.T, frozen ...string) (*world, *Placement) {
	w := newWorld(t, 4, set(1, 3, 1, 2), set(2, 3, 1, 3), set(3, 3, 2, 3), set(4, 3, 1))
	for id := range cluster.ReplicaSetID(8) {
		w.sets = append(w.sets, set(10+id, 3, 1, 2, 3))
	}
	w.local[1] = true
	p := w.placeWith(Config{Client: w, Rand: w.intN})
	monitorOf(p).usable = 3
	monitorOf(p).ping = func(ctx context.Context, addr string) error {
		if slices.Contains(frozen, addr) {
			<-ctx.Done()
		}
		return ctx.Err()
	}
	return w, p
}

// copies puts a blob and returns how many replicas it got, or 0 for EAGAIN.
func (w *world) copies(t *testing.T, p *Placement, minCopies uint8) int {
	t.Helper()
	placed, _, err := p.Place(bg, 1, Options{Copies: 3, MinCopies: minCopies}, w.alloc, data)
	if err != nil {
		if !errors.Is(err, cluster.EAGAIN) {
			t.Errorf("got %v, want success or EAGAIN", err)
		}
		return 0
	}
	return len(w.set(placed.Set).Members)
}

func TestSlowStoreMeansBackPressure(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w, p := threeNodes(t)
		w.slow[3] = 8 * time.Second
		for range 5 {
			if got := w.copies(t, p, 0); got != 3 {
				t.Fatalf("got %d copies, want 3", got)
			}
		}
		if w.puts[3] != 5 || p.Counters() != (Counters{}) {
			t.Errorf("the slow store got %d puts, want 5; counters %+v", w.puts[3], p.Counters())
		}
		w.sets = []SetInfo{codedSet(1, cluster.Code{K: 2, M: 1}, 1, 2, 3)}
		w.putCoded(t, New(p.cfg), w.sets[0].Code, pattern(70_000))
	})
}

// A put may time out in the queue of a store that completes other puts.
func TestTimeoutOnBusyStoreKeepsCopies(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w, p := threeNodes(t)
		w.slow[3] = time.Hour
		var wg sync.WaitGroup
		put := func() {
			if got := w.copies(t, p, 0); got != 3 {
				t.Errorf("got %d copies, want 3", got)
			}
		}
		wg.Go(put)
		synctest.Wait()
		w.mu.Lock()
		w.slow[3] = 3 * time.Second
		w.mu.Unlock()
		for range 10 {
			put()
		}
		wg.Wait()
	})
}

func TestLostConnectionKeepsCopies(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w, p := threeNodes(t)
		w.getErr[3], w.putErr[3], w.slow[3] = io.EOF, io.EOF, 10*time.Millisecond
		if _, err := get(bg, p, 1, []cluster.StoreID{3}, 0, 1); err == nil {
			t.Fatal("the read did not fail")
		}
		time.AfterFunc(time.Millisecond, func() {
			w.mu.Lock()
			defer w.mu.Unlock()
			delete(w.putErr, 3)
		})
		if got := w.copies(t, p, 0); got != 3 || w.puts[3] != 2 {
			t.Errorf("got %d copies in %d attempts, want 3 in 2", got, w.puts[3])
		}
	})
}

// The durations are on the bubble's clock.
func TestFailover(t *testing.T) {
	const ms = time.Millisecond
	for _, c := range []struct {
		name, frozen string
		err          error // nil: puts hang
		first, later time.Duration
	}{
		{"frozen node", "3", nil, 750 * ms, 750 * ms},
		{"hung disk", "", nil, 10 * time.Second, 500 * ms},
		{"failed disk", "", cluster.EDISK, 0, 0},
		{"only pings get through", "", io.EOF, 0, 0},
	} {
		run(t, c.name, func(t *testing.T) {
			w, p := threeNodes(t, c.frozen)
			w.hang[3], w.putErr[3] = c.err == nil, c.err
			put := func(minCopies uint8, want int, limit time.Duration) {
				t.Helper()
				begin := time.Now()
				if got := w.copies(t, p, minCopies); got != want || time.Since(begin) > limit {
					t.Errorf("got %d copies after %v, want %d within %v", got, time.Since(begin), want, limit)
				}
			}
			put(0, 2, c.first)
			put(0, 2, 0)
			time.Sleep(time.Minute)
			put(0, 2, c.later)
			put(3, 0, 4*p.cfg.Timeout)
			time.Sleep(time.Minute)
			w.hang[3], w.putErr[3] = false, nil
			put(0, 3, 0)
			if got := p.Counters().Reduced; got != 3 {
				t.Errorf("counted %d reduced puts, want 3", got)
			}
		})
	}
}

func TestHedgeBudget(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const puts = 200
		w, p := threeNodes(t)
		w.sets = append(w.sets, set(20, 3, 2, 3, 4))
		w.slow[1] = 5 * time.Second
		var wg sync.WaitGroup
		for range puts {
			wg.Go(func() {
				if got := w.copies(t, p, 0); got != 3 {
					t.Errorf("got %d copies, want 3", got)
				}
			})
		}
		wg.Wait()
		if got, most := w.puts[4], hedgeBurst+puts/putsPerHedge; got <= hedgeBurst || got > most {
			t.Errorf("got %d hedges, want more than %d and at most %d", got, hedgeBurst, most)
		}
	})
}

// Width predicts what Place does, also through a wrapper.
func TestMinCopies(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		for minCopies, byStoresUp := range [][4]int{{0, 0, 2, 3}, {0, 1, 2, 3}, {0, 0, 2, 3}, {0, 0, 0, 3}} {
			for up, want := range byStoresUp {
				w, p := threeNodes(t)
				o := Options{Copies: 3, MinCopies: uint8(minCopies)}
				predicted := p.Width(1, o, func(id cluster.StoreID) bool { return int(id) > up })
				w.local[1] = false
				for id := up + 1; id <= 3; id++ {
					w.down[cluster.StoreID(id)] = true
				}
				got := w.copies(t, p, o.MinCopies)
				if got != want || predicted != want {
					t.Errorf("min_copies=%d, %d stores up: got %d copies, %d predicted, want %d", minCopies, up, got, predicted, want)
				}
			}
		}
		w, p := threeNodes(t)
		w.sets = w.sets[:4]
		if got := w.copies(t, p, 3); got != 0 {
			t.Errorf("min_copies=3 without a set of three: got %d copies, want EAGAIN", got)
		}
	})
}

// Heartbeats are late during an election, which load can cause.
func TestLateHeartbeatKeepsCopies(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w, p := threeNodes(t, "3")
		confirmed := false
		monitorOf(p).adjust = func(_ cluster.StoreID, s *Status) { s.Down = confirmed }
		put := func(state string, want, tries int) {
			t.Helper()
			clear(w.puts)
			if got := w.copies(t, p, 0); got != want || w.puts[3] != tries {
				t.Errorf("%s: got %d copies and %d puts to the store, want %d and %d", state, got, w.puts[3], want, tries)
			}
		}
		w.down[3] = true
		put("late", 3, 1)
		confirmed = true
		put("confirmed down", 2, 0)
		confirmed, w.hang[3] = false, true
		put("late and frozen", 2, 1)
		time.Sleep(time.Minute)
		put("still late", 2, 0)
	})
}

// A burst can keep a node from answering pings for a moment.
func TestBurstKeepsCopies(t *testing.T) {
	for pause, want := range map[time.Duration]int{1500 * time.Millisecond: 3, 3 * time.Second: 2} {
		run(t, pause.String(), func(t *testing.T) {
			w, p := threeNodes(t, "3")
			w.slow[3] = pause
			var wg sync.WaitGroup
			for range 64 {
				wg.Go(func() {
					if got := w.copies(t, p, 0); got != want {
						t.Errorf("got %d copies, want %d", got, want)
					}
				})
			}
			wg.Wait()
			time.Sleep(busyResponseTimeout) // the last probe ends
		})
	}
}

// A failed store reports no free space. Its own node must not take that for ENOSPC.
func TestLocalStoreDownAndFull(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w, p := threeNodes(t)
		w.down[1], w.full[1] = true, true
		if p.NoSpace(1, 3, cluster.AnyDisk) {
			t.Error("NoSpace is true although two stores have space")
		}
		if got := w.copies(t, p, 0); got != 2 {
			t.Errorf("got %d copies, want 2", got)
		}
	})
}
