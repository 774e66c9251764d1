package bench

import (
	"context"
	"testing"
	"time"

	"github.com/hawserfs/hawser/vfs/memfs"
)

// The workers' start times are evenly interleaved, and an operation is due even if the previous
// one is late.
func TestClock(t *testing.T) {
	begin := time.Now()
	due := map[time.Duration]int{}
	for i := range 4 {
		c := newClock(begin, 1000, i, 4)
		for range 25 {
			due[c.next().Sub(begin)]++
		}
	}
	for i := range 100 {
		if n := due[time.Duration(i)*time.Millisecond]; n != 1 {
			t.Errorf("%d operations after %d ms", n, i)
		}
	}
}

func TestRateIsKept(t *testing.T) {
	s := newServer(t, memfs.New(memfs.Options{}))
	cfg := quick(s.server())
	cfg.Workloads, cfg.Runs, cfg.Rate, cfg.Duration = []string{"getattr"}, 1, 500, 200*time.Millisecond
	r, err := Run(context.Background(), cfg)
	if err != nil {
		t.Fatal(err)
	}
	if n := r.Workloads[0].Results[0].Runs[0].Ops; n > 100 || n < 10 {
		t.Errorf("%d operations in 0.2 s at 500 a second", n)
	}
}
