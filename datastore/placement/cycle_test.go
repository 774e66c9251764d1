package placement

import (
	"testing"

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
