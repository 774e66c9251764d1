package trainbench

import (
	"cmp"
	"context"
	"fmt"
	"math/rand/v2"
	"time"

	"github.com/hawserfs/hawser/tools/bench"
)

// prefetchSteps is how far readers may run ahead of the accelerators.
const prefetchSteps = 2

// readEpoch reads all files in a new random order and feeds their samples to the accelerators.
func (c *Config) readEpoch(ctx context.Context, workload string, files fileSet, epoch int) (Epoch, error) {
	order := rand.New(rand.NewPCG(c.Seed, uint64(epoch))).Perm(files.count)
	p := pass{label: fmt.Sprintf("%s: epoch %d of %d", workload, epoch, c.Epochs), files: files, jobs: c.Jobs, progress: c.Progress}
	var utilization *float64
	e, err := measure(c.Dir, files, func() (*bench.Histogram, error) {
		acc := startAccelerators(ctx, c.Batch*c.Accelerators, c.Compute)
		latency, err := p.run(ctx, func(ctx context.Context, w *worker, i int) error {
			start := time.Now()
			return files.read(order[i], w.buf, c.Direct, func() error {
				w.latency.Record(time.Since(start))
				acc.feed()
				start = time.Now()
				return ctx.Err()
			})
		})
		utilization = acc.finish()
		return latency, cmp.Or(err, ctx.Err())
	})
	e.Utilization = utilization
	return e, err
}

// accelerators simulates synchronous data-parallel training: a step starts
// when the samples of all accelerators have arrived. Nil simulates nothing.
type accelerators struct {
	samples     chan struct{}
	utilization chan float64
}

func startAccelerators(ctx context.Context, stepSamples int, compute time.Duration) *accelerators {
	if compute == 0 {
		return nil
	}
	a := &accelerators{samples: make(chan struct{}, prefetchSteps*stepSamples), utilization: make(chan float64)}
	go func() {
		var first, end time.Time
		var busy time.Duration
		for n := a.take(stepSamples); n > 0; n = a.take(stepSamples) {
			start := time.Now()
			if first.IsZero() {
				first = start
			}
			select {
			case <-time.After(time.Duration(float64(compute) * float64(n) / float64(stepSamples))):
			case <-ctx.Done(): // keep draining, so that no reader blocks
			}
			end = time.Now()
			busy += end.Sub(start) // a late timer is not a storage stall
		}
		a.utilization <- 100 * float64(busy) / float64(max(end.Sub(first), 1))
	}()
	return a
}

// take waits for limit samples, or the rest of the epoch, and returns their number.
func (a *accelerators) take(limit int) (n int) {
	for range a.samples {
		if n++; n == limit {
			break
		}
	}
	return n
}

// feed queues one sample. It blocks while the prefetch queue is full.
func (a *accelerators) feed() {
	if a != nil {
		a.samples <- struct{}{}
	}
}

// finish waits for the last step and returns the percentage of the time since
// the start of the first step that was spent computing.
func (a *accelerators) finish() *float64 {
	if a == nil {
		return nil
	}
	close(a.samples)
	return new(<-a.utilization)
}
