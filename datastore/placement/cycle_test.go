package placement

import (
	"maps"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hawserfs/hawser/cluster"
)

// TestCycleIsOnlyAPreference: neither a cycle nor Near leads to a reduced or unavailable set.
func TestCycleIsOnlyAPreference(t *testing.T) {
	const n, reduced = 5, 6
	w := stripeWorld(t, n)
	w.down[3] = true // a member of sets 2 and 3
	p := w.place()
	for near := range cluster.ReplicaSetID(reduced + 1) {
		for unit := range uint64(n) {
			o := Options{Copies: 2, MinCopies: 1, Cycle: Stripe{7, unit}, Near: near}
			got, abandoned, err := p.Place(bg, 1, o, w.alloc, [][]byte{{1}})
			if err != nil || len(abandoned) > 0 || got.Set == 2 || got.Set == 3 || got.Set == reduced || near == 4 && got.Set != near {
				t.Errorf("stripe %d near set %d: set %d after %d failed attempts, %v", unit, near, got.Set, len(abandoned), err)
			}
		}
	}
}

// TestCyclesCoverAllStores: files use all stores, also with more sets than a cycle has room for.
func TestCyclesCoverAllStores(t *testing.T) {
	const n = 3 * cycleLen
	w := newWorld(t, 1)
	for i := range uint32(n) {
		s := set(cluster.ReplicaSetID(i+1), 1, cluster.StoreID(i+1))
		s.Place, s.Places = i, n
		w.sets = append(w.sets, s)
	}
	p, used := w.place(), map[cluster.StoreID]bool{}
	for file := range uint64(30) {
		for _, members := range p.Pattern(1, Options{Copies: 1, Cycle: Stripe{Of: file + 1}}).Members {
			used[members[0]] = true
		}
	}
	if len(used) != n {
		t.Errorf("%d stores are used, want %d", len(used), n)
	}
}

// burstWorld has every set of three among six stores, and a writer on the node of store 1.
func burstWorld(t *testing.T) *world {
	const stores, sets = 6, 20
	w := newWorld(t, stores)
	for a := cluster.StoreID(1); a <= stores; a++ {
		w.slow[a] = time.Second
		for b := a + 1; b <= stores; b++ {
			for c := b + 1; c <= stores; c++ {
				s := set(cluster.ReplicaSetID(len(w.sets)+1), 3, a, b, c)
				s.Place, s.Places = uint32(len(w.sets)), sets
				w.sets = append(w.sets, s)
			}
		}
	}
	w.local[1] = true
	return w
}

// burst puts one stripe of each of 20 files, so that all are in flight together. It returns their sets.
func (w *world) burst(t *testing.T, p *Placement, unit uint64) []cluster.ReplicaSetID {
	sets := make([]cluster.ReplicaSetID, 20)
	var puts sync.WaitGroup
	for i := range sets {
		puts.Go(func() {
			placed, _, err := p.Place(bg, 1, Options{Copies: 3, Cycle: Stripe{uint64(i + 1), unit}}, w.alloc, [][]byte{{1}})
			if err != nil {
				t.Error(err)
			}
			sets[i] = placed.Set
		})
		synctest.Wait()
	}
	puts.Wait()
	return sets
}

func TestBurstOfFiles(t *testing.T) {
	run(t, "first stripes load the other nodes evenly", func(t *testing.T) {
		w := burstWorld(t)
		w.burst(t, w.place(), 0)
		want := map[cluster.StoreID]int{1: 20, 2: 8, 3: 8, 4: 8, 5: 8, 6: 8}
		if !maps.Equal(w.puts, want) {
			t.Errorf("the stores got %v copies, want %v", w.puts, want)
		}
	})
	run(t, "an idle store that is down, full, slow or ahead gets none", func(t *testing.T) {
		for name, status := range map[string]Status{"down": {Down: true}, "full": {Full: true}, "slow": {Slow: true}, "ahead": {Ahead: true}} {
			w := burstWorld(t)
			w.down[6] = status.Down
			p := w.place()
			monitorOf(p).adjust = func(id cluster.StoreID, s *Status) {
				if id == 6 {
					*s = status
				}
			}
			w.burst(t, p, 0)
			if w.puts[6] > 0 {
				t.Errorf("the store that is %s got %d copies", name, w.puts[6])
			}
		}
	})
	run(t, "later stripes stay on the cycle", func(t *testing.T) {
		w := burstWorld(t)
		p := w.place()
		for i, got := range w.burst(t, p, 1) {
			o := Options{Copies: 3, Cycle: Stripe{uint64(i + 1), 1}}
			if want, _ := p.preferred(1, o, w.sets, nil); got != want.ID {
				t.Errorf("file %d is on set %d, want %d", i+1, got, want.ID)
			}
		}
	})
}
