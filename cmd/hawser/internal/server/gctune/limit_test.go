package gctune

import (
	"runtime"
	"runtime/debug"
	"testing"
)

// TestMemoryLimit checks that the limit is nine tenths of the memory, unless that leaves too little
// room for garbage.
func TestMemoryLimit(t *testing.T) {
	for _, c := range []struct{ usableMiB, neededMiB, wantMiB uint64 }{
		{1000, 10, 900}, {1000, 800, 900}, {1000, 880, 990}, {100, 80, 112},
	} {
		if got := memoryLimit(c.usableMiB<<20, c.neededMiB<<20) >> 20; got != c.wantMiB {
			t.Errorf("%+v: got %d MiB", c, got)
		}
	}
}

// TestLimitMemory checks that only the program sets a limit, that GOMEMLIMIT takes precedence, and that
// the limit rises with a live heap that outgrows it.
func TestLimitMemory(t *testing.T) {
	const usable = 100 << 20
	current := func() int64 { return debug.SetMemoryLimit(-1) }
	before := current()
	t.Setenv("GOGC", "100")
	t.Setenv("GOMEMLIMIT", "")
	started.Store(false)
	LimitMemory(usable)
	Start()
	t.Setenv("GOMEMLIMIT", "1GiB")
	LimitMemory(usable)
	if got := current(); got != before {
		t.Fatalf("the limit has changed from %d to %d", before, got)
	}
	t.Setenv("GOMEMLIMIT", "")
	LimitMemory(usable)
	await := func(low, high int64) {
		t.Helper()
		for cycles := 0; current() < low || current() > high; cycles++ {
			if cycles == 100_000 {
				t.Fatalf("the limit is %d, want %d to %d", current(), low, high)
			}
			runtime.GC()
		}
	}
	await(90<<20, 90<<20)
	cache := make([]byte, usable)
	await(usable+minLimitHeadroom, 2*usable)
	runtime.KeepAlive(cache)
	await(90<<20, 90<<20)
}
