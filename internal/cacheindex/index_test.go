package cacheindex

import (
	"errors"
	"math/rand/v2"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hawserfs/hawser/cluster"
)

func TestPins(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		x := New(10, func(*Entry[int]) {})
		var blob cluster.BlobID
		add := func() *Entry[int] {
			blob++
			e := &Entry[int]{Range: Range{Key{1, blob}, 0, 1}, Cost: 1}
			x.Favor(e)
			x.Add(e)
			x.Trim()
			return e
		}
		var pins []*Entry[int]
		for i := range 8 {
			pins = append(pins, add())
			if err := x.Pin(pins[i], time.Now().Add(time.Duration(i+1)*time.Hour)); err != nil {
				t.Fatal(err)
			}
		}
		if err := x.Pin(add(), time.Now().Add(time.Hour)); !errors.Is(err, ErrPinLimit) {
			t.Fatalf("pinning 90%%: got %v, want ErrPinLimit", err)
		}
		for hour := range 9 {
			for range 20 {
				add()
			}
			for i, e := range pins {
				if e.Cached() != (i >= hour) {
					t.Errorf("after %d h, the entry pinned for %d h: cached is %v", hour, i+1, e.Cached())
				}
			}
			time.Sleep(time.Hour)
		}
	})
}

func TestOverlappingRanges(t *testing.T) {
	live := map[*Entry[int]]bool{}
	x := New(100, func(e *Entry[int]) { delete(live, e) })
	rng := rand.New(rand.NewPCG(1, 1))
	for range 5000 {
		off, n := rng.Uint32N(200), 1+rng.Uint32N(12)
		var want *Entry[int]
		var cost int64
		for e := range live {
			if cost += e.Cost; e.Off <= off && off < e.End && (want == nil || e.End > want.End) {
				want = e
			}
		}
		if got := x.Find(Key{}, off); got != want || cost != x.used || cost > 100 {
			t.Fatalf("at %d: got %p, want %p; cost is %d, counted %d", off, got, want, cost, x.used)
		}
		if want == nil || want.End < off+n {
			e := &Entry[int]{Off: off, End: off + n, Cost: int64(n)}
			live[e] = true
			x.Admit(e)
			x.Add(e)
			x.Trim()
		}
	}
}
