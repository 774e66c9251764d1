package sim

import (
	"fmt"
	"os"
	"runtime"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/hawserfs/hawser/internal/testutil/testtier"
)

func trace(t *testing.T) func(string) {
	if os.Getenv("HAWSER_TRACE") == "" {
		return nil
	}
	return func(line string) { t.Log(line) }
}

// TestWorlds simulates one world after the other, on each core.
func TestWorlds(t *testing.T) { simulate(t, Config{}) }

// simulate runs a fixed series of worlds. HAWSER_SEED runs the world of that seed alone,
// and HAWSER_SIM runs worlds for that long.
func simulate(t *testing.T, c Config) { simulateWorlds(t, c, testtier.Pick[uint64](4, 60)) }

func simulateWorlds(t *testing.T, c Config, count uint64) {
	c.Seed = testtier.Seed(t)
	if os.Getenv("HAWSER_SEED") != "" {
		count, c.Trace = 1, trace(t)
	}
	more := func(i uint64) bool { return i < count }
	if v := os.Getenv("HAWSER_SIM"); v != "" && count > 1 {
		length, err := time.ParseDuration(v)
		if err != nil {
			t.Fatal(err)
		}
		end := time.Now().Add(length)
		more = func(uint64) bool { return time.Now().Before(end) }
	}
	worlds(t, c, more)
}

// passed holds the Counts of the worlds that runOnce has seen pass, by their Config as text.
var passed sync.Map

// runOnce is Run for a world in which no rule is switched off. Worlds are deterministic,
// so tests that look at the same one share its result.
func runOnce(c Config) (Counts, error) {
	key := fmt.Sprint(c)
	if n, ok := passed.Load(key); ok {
		return n.(Counts), nil
	}
	n, err := Run(c)
	if err == nil && c.Trace == nil && !longRun() {
		passed.Store(key, n)
	}
	return n, err
}

// worlds runs the worlds of consecutive seeds on all cores while more returns true.
func worlds(t *testing.T, first Config, more func(i uint64) bool) {
	var mu sync.Mutex
	var total Counts
	var next atomic.Uint64
	var wg sync.WaitGroup
	cores := runtime.GOMAXPROCS(0)
	begun, used := time.Now(), cpuTime()
	for range cores {
		wg.Go(func() {
			for i := next.Add(1) - 1; more(i) && !t.Failed(); i = next.Add(1) - 1 {
				config := first
				config.Seed += i
				c, err := runOnce(config)
				if err != nil {
					t.Errorf("%v\n(repeat: HAWSER_SEED=%d)", err, err.(*Failure).Config.Seed)
				}
				mu.Lock()
				total.add(&c)
				mu.Unlock()
			}
		})
	}
	wg.Wait()
	t.Logf("%d worlds, %.0f steps a second, %.0f a second of CPU time: %v", next.Load()-uint64(cores),
		float64(total.Steps)/time.Since(begun).Seconds(), float64(total.Steps)/(cpuTime()-used).Seconds(), total)
}

// cpuTime returns the CPU time that this process has used.
func cpuTime() time.Duration {
	var u unix.Rusage
	if unix.Getrusage(unix.RUSAGE_SELF, &u) != nil {
		return 0
	}
	return time.Duration(u.Utime.Nano() + u.Stime.Nano())
}

// BenchmarkStep measures one step of the simulation.
func BenchmarkStep(b *testing.B) {
	for done, seed := uint64(0), uint64(1); done < uint64(b.N); seed++ {
		c, err := Run(Config{Seed: seed, Steps: min(20_000, max(2000, uint64(b.N)-done))})
		if err != nil {
			b.Fatal(err)
		}
		done += c.Steps
	}
}

// TestAllHappens checks that the worlds exercise every kind of fault.
func TestAllHappens(t *testing.T) {
	if raceDetector {
		t.Skip("it says the same without the race detector, and sooner")
	}
	var total Counts
	for seed := uint64(1); total.Steps < 500_000; seed++ {
		c, err := runOnce(Config{Seed: seed})
		if err != nil {
			t.Fatal(err)
		}
		total.add(&c)
		missing := ""
		for name, n := range total.faults() {
			if *n == 0 {
				missing = name
			}
		}
		if missing == "" {
			return
		}
	}
	for name, n := range total.faults() {
		if *n == 0 {
			t.Errorf("no %s in %d steps", name, total.Steps)
		}
	}
}

// TestSameSeed checks that a seed determines the whole run.
func TestSameSeed(t *testing.T) {
	var lines [2][]string
	var counts [2]Counts
	for i := range lines {
		var err error
		counts[i], err = Run(Config{Seed: 7, Steps: 3000, Trace: func(l string) { lines[i] = append(lines[i], l) }})
		if err != nil {
			t.Fatal(err)
		}
	}
	if counts[0] != counts[1] {
		t.Errorf("two runs of a seed differ:\n%v\n%v", counts[0], counts[1])
	}
	for i := range min(len(lines[0]), len(lines[1])) {
		if lines[0][i] != lines[1][i] {
			t.Fatalf("two runs of a seed differ:\n%s\n%s", lines[0][i], lines[1][i])
		}
	}
}
