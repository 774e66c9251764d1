package gctune

import (
	"runtime"
	"runtime/metrics"
	"testing"
)

func TestPercent(t *testing.T) {
	for _, c := range []struct {
		liveMiB, scannedMiB uint64
		want                int
	}{{0, 0, 1600}, {32, 32, 200}, {1000, 10, 25}, {1000, 300, 60}, {1000, 1000, 100}} {
		if got := percent(c.liveMiB<<20, c.scannedMiB<<20); got != c.want {
			t.Errorf("%+v: got %d", c, got)
		}
	}
}

func TestFollowsHeap(t *testing.T) {
	current := func() uint64 {
		s := []metrics.Sample{{Name: "/gc/gogc:percent"}}
		metrics.Read(s)
		return s[0].Value.Uint64()
	}
	before := current()
	t.Setenv("GOGC", "100")
	if Start(); current() != before {
		t.Errorf("with GOGC set: got %d, want %d", current(), before)
	}
	t.Setenv("GOGC", "")
	Start()
	await := func(low, high uint64) {
		t.Helper()
		for cycles := 0; current() < low || current() > high; cycles++ {
			if cycles == 100_000 {
				t.Fatalf("got %d percent, want %d to %d", current(), low, high)
			}
			runtime.GC()
		}
	}
	cache := make([]byte, 2*minHeadroom)
	await(40, 50)
	runtime.KeepAlive(cache)
	await(1600, 1600)
}
