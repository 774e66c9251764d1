package repair

import (
	"slices"
	"testing"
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
