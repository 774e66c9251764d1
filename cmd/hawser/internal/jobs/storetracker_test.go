package jobs

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/datastore/repair"
)

func unevenStores() []repair.Store {
	return []repair.Store{
		{ID: 1, Up: true, Measured: true, Capacity: 100, Space: repair.Space{Stored: 80, Free: 20}},
		{ID: 2, Up: true, Measured: true, Capacity: 100, Space: repair.Space{Stored: 10, Free: 90}},
	}
}

// TestFlappingStoreCausesBoundedBalancing has a store that is lost once an hour for a week. Balancing may
// fill it only the first few times, and must resume once the store has stayed.
func TestFlappingStoreCausesBoundedBalancing(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var tracker storeTracker
		balances := func(lost bool) bool {
			stores := unevenStores()
			stores[1].Up, stores[1].Lost = !lost, lost
			tracker.update(stores, true, 10*time.Minute, func() storeCount { return storeCount{} })
			return tracker.shouldBalance()
		}
		fills := 0
		for i := range 7 * 24 {
			balances(true)
			if atOnce := balances(false); atOnce != (i == 0) {
				t.Fatalf("after return %d, balancing at once is %v", i+1, atOnce)
			}
			time.Sleep(time.Hour)
			if balances(false) {
				fills++
			}
		}
		if fills != 4 {
			t.Errorf("the store was filled %d times, want 4", fills)
		}
		time.Sleep(11 * time.Hour)
		if !balances(false) {
			t.Error("balancing has not resumed")
		}
	})
}

// TestSurplus checks which stores get a surplus, and that an even cluster counts nothing.
func TestSurplus(t *testing.T) {
	for _, whole := range []bool{true, false} {
		stores := append(unevenStores(), repair.Store{ID: 3, Lost: true, Space: repair.Space{Stored: 50}})
		new(storeTracker).update(stores, true, time.Minute, func() storeCount {
			return storeCount{whole: whole, bytes: map[cluster.StoreID]uint64{1: 70, 2: 12, 3: 20}}
		})
		want := [3]int64{0, 0, 30}
		if whole {
			want = [3]int64{10, -2, 30}
		}
		if got := [3]int64{stores[0].Space.Surplus, stores[1].Space.Surplus, stores[2].Space.Surplus}; got != want {
			t.Errorf("with whole=%v, the surpluses are %v, want %v", whole, got, want)
		}
	}
	stores := unevenStores()
	stores[1].Disk = cluster.SSD
	new(storeTracker).update(stores, true, time.Minute, func() storeCount {
		t.Error("the sets are counted although each disk class is even")
		return storeCount{}
	})
}

// TestBalancingBeginsAndEnds changes the spread of two disks, in thousandths.
func TestBalancingBeginsAndEnds(t *testing.T) {
	var tracker storeTracker
	for _, step := range []struct {
		spread uint64
		want   bool
	}{{49, false}, {51, true}, {41, true}, {39, false}, {49, false}} {
		stores := []repair.Store{
			{ID: 1, Up: true, Measured: true, Capacity: 1000, Space: repair.Space{Free: 500}},
			{ID: 2, Up: true, Measured: true, Capacity: 1000, Space: repair.Space{Free: 500 + step.spread}},
		}
		tracker.update(stores, true, time.Minute, func() storeCount { return storeCount{} })
		if got := tracker.shouldBalance(); got != step.want {
			t.Errorf("at a spread of %d, balancing is %v", step.spread, got)
		}
	}
}

// TestAgeOfCount checks that a small cluster sees each move in the next plan, even after a count that was held up.
// Its plans would otherwise go on emptying the same disk, and then move the data back. A large cluster counts seldom.
func TestAgeOfCount(t *testing.T) {
	for groups, want := range map[int]int{300: 10, 100_000: 1} {
		synctest.Test(t, func(t *testing.T) {
			var tracker storeTracker
			counts := 0
			for range 10 {
				tracker.update(unevenStores(), true, time.Minute, func() storeCount {
					counts++
					time.Sleep(20 * time.Millisecond)
					return storeCount{groups: groups}
				})
				time.Sleep(20 * time.Millisecond)
			}
			if counts != want {
				t.Errorf("%d groups of sets were counted %d times, want %d", groups, counts, want)
			}
		})
	}
}
