package repair

import (
	"slices"
	"testing"
	"testing/synctest"
	"time"
)

// TestRebalanceOfManyVolumes adds a node to disks that are 60% full with volumes so small that none
// of them is uneven by itself. A rebalance must still bring all disks within five points.
func TestRebalanceOfManyVolumes(t *testing.T) {
	const volumes = 30
	stores := readStores("1 n1 1000000\n2 n2 1000000\n3 n3 1000000\n4 n4 1000000")
	var all []*Input
	for range volumes {
		in := &Input{Stores: stores[:3]}
		runPlans(t, in)
		for i := range in.Sets {
			if s := &in.Sets[i]; takesThreeCopies(s) {
				s.Used, s.Bytes = true, 600_000/volumes/setsPerStore
			}
		}
		all = append(all, in)
	}
	measure := func() (percent []uint8) {
		bytes := make([]uint64, len(stores))
		for _, in := range all {
			for _, s := range in.Sets {
				for _, id := range s.Members {
					bytes[id-1] += s.Bytes
				}
			}
		}
		for i := range stores {
			stores[i].Measured = true
			stores[i].setStored(bytes[i])
			percent = append(percent, stores[i].Fill)
		}
		return percent
	}
	for _, in := range all {
		measure()
		in.Stores, in.Balance = stores, true
		runPlans(t, in)
	}
	if percent := measure(); slices.Max(percent)-slices.Min(percent) > 5 {
		t.Errorf("the disks are filled to %v percent", percent)
	}
}

// TestBalancingRestsAmongUnequalRacks changes the gap between the two disks of the fullest rack. Balancing is
// enabled throughout, and must still begin only above five points.
func TestBalancingRestsAmongUnequalRacks(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newPolledWorld(t, readStores("1 n1/a 1000000 fill=70\n2 n2/a 1000000 fill=70\n3 n3/b 1000000 fill=20\n4 n4/c 1000000 fill=20"))
		w.balancing = true
		for _, step := range []struct {
			gap   uint64
			moves bool
		}{{0, false}, {4, false}, {6, true}, {2, false}, {4, false}} {
			at := slices.IndexFunc(w.sets, func(s Set) bool { return takesThreeCopies(&s) && s.has(1) })
			id := w.sets[at].ID
			w.commits++
			w.commit(id, 1000+uint32(w.commits))
			w.store(1).setStored((70 + step.gap) * 10_000)
			time.Sleep(balanceRetry)
			w.poll(8)
			if moved := !w.set(id).has(1); moved != step.moves {
				t.Errorf("at a gap of %d points, the set has moved: %v", step.gap, moved)
			}
		}
	})
}
