package trainbench

import (
	"context"
	"fmt"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"
	"golang.org/x/sys/unix"
	"golang.org/x/time/rate"

	"github.com/hawserfs/hawser/tools/bench"
)

// A pass processes every file of a set once, in parallel.
type pass struct {
	label    string
	files    fileSet
	jobs     int
	progress func(bench.Progress)
}

// A worker is the private state of one of a pass's goroutines.
type worker struct {
	buf     []byte // aligned for O_DIRECT
	latency bench.Histogram
}

// run calls do for each index until it fails, and returns the latencies that do recorded.
func (p pass) run(ctx context.Context, do func(ctx context.Context, w *worker, i int) error) (*bench.Histogram, error) {
	var next atomic.Int64
	throttle := rate.Sometimes{Interval: 100 * time.Millisecond}
	workers := make([]worker, min(p.jobs, p.files.count))
	g, ctx := errgroup.WithContext(ctx)
	for n := range workers {
		w := &workers[n]
		g.Go(func() (err error) {
			w.buf, err = unix.Mmap(-1, 0, p.files.readSize, unix.PROT_READ|unix.PROT_WRITE, unix.MAP_ANON|unix.MAP_PRIVATE)
			if err != nil {
				return fmt.Errorf("failed to allocate a read buffer: %w", err)
			}
			defer unix.Munmap(w.buf)
			for ctx.Err() == nil {
				i := int(next.Add(1) - 1)
				if i >= p.files.count {
					return nil
				}
				if p.progress != nil {
					throttle.Do(func() { p.progress(bench.Progress{Done: float64(i) / float64(p.files.count), What: p.label}) })
				}
				if err := do(ctx, w, i); err != nil {
					return err
				}
			}
			return ctx.Err()
		})
	}
	err := g.Wait()
	var latency bench.Histogram
	for n := range workers {
		latency.Merge(&workers[n].latency)
	}
	return &latency, err
}
