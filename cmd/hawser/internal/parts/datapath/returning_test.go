package datapath

import (
	"encoding/json"
	"os"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm/volume"
	"github.com/hawserfs/hawser/datastore/segment"
	"github.com/hawserfs/hawser/internal/testutil/bubble"
)

// TestWaitsEnd retries a write for which space is always expected. Its wait must end at the limit, and
// begin again only after progress or a long pause.
func TestWaitsEnd(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		waits, w := spaceWaits{limit: 3 * time.Minute}, waiter{volume: 1, file: 2}
		retry := func(progress uint64) {
			t.Helper()
			for began := time.Now(); time.Since(began) < 3*waits.limit; time.Sleep(15 * time.Second) {
				if got := waits.extend(w, progress); got != (time.Since(began) < waits.limit) {
					t.Fatalf("after %v, the write waits: %t", time.Since(began), got)
				}
			}
		}
		retry(1)
		retry(2)
		time.Sleep(forgetWaiter)
		retry(2)
		waits.end(w)
		retry(2)
	})
}

// TestLongDelayIsNotAwaited checks that nobody waits for garbage that is kept for long.
func TestLongDelayIsNotAwaited(t *testing.T) {
	r := newReturning(new(Path), Config{FreeDelay: maxFreeDelay + time.Second})
	if r.ShouldWait(t.Context(), 1, cluster.Attr{}, 0) || r.Expected(1, cluster.Replication{Copies: 3}) {
		t.Error("space is expected")
	}
}

// TestRoundsAreSharedAndFresh lets 1,000 callers arrive during a round. They must all get the next round.
func TestRoundsAreSharedAndFresh(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		calls := 0
		r := rounds[int]{run: func() int {
			calls++
			time.Sleep(time.Second)
			return calls
		}}
		defer r.close()
		r.join()
		synctest.Wait()
		var wg sync.WaitGroup
		for range 1000 {
			wg.Go(func() {
				if got, err := r.next(t.Context()); got != 2 {
					t.Errorf("got round %d, %v", got, err)
				}
			})
		}
		wg.Wait()
	})
}

// TestWeighSamples weighs queues of several lengths. Each member must get all bytes from a bounded number of samples.
func TestWeighSamples(t *testing.T) {
	set := &volume.ReplicaSet{Members: []cluster.StoreID{1, 2}}
	for _, n := range []int{0, 1, maxSamples, maxSamples + 1, maxQueued} {
		samples := 0
		got := weigh(slices.Repeat([]queuedBlob{{set: set}}, n), func(queuedBlob) uint64 {
			samples++
			return 10
		})
		if want := uint64(10 * n); got[1] != want || got[2] != want || samples > maxSamples {
			t.Errorf("%d blobs weigh %v after %d samples", n, got, samples)
		}
	}
}

// TestGoldenSpaceReport checks the encoding of the reply of peer.ServiceGarbage.
func TestGoldenSpaceReport(t *testing.T) {
	golden, err := os.ReadFile("../../../../../testdata/golden/v9/space-report.json")
	if err != nil {
		t.Fatal(err)
	}
	got, err := json.Marshal(spaceReport{
		Garbage: storeBytes{1: 8192, 2: plenty},
		Stores:  map[cluster.StoreID]segment.Room{1: {Capacity: 1 << 30, Free: 1 << 25, Dead: 4096, Slack: 1 << 20, Segment: 1 << 24}},
	})
	if err != nil {
		t.Fatal(err)
	}
	if string(got)+"\n" != string(golden) {
		t.Errorf("got %s, want %s", got, golden)
	}
}
