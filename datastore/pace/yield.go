package pace

import (
	"context"
	"math/bits"
	"time"
)

// Parameters of a Yielding limit. The slowdown is an operation's duration divided by the best
// duration seen for its size.
const (
	yieldEvery = 100 * time.Millisecond // how often the rate changes
	lowest     = 8                      // ratio of the maximum rate to the minimum
	crowded    = 2                      // slowdown above which the rate falls
	free       = 1.4                    // slowdown below which the rate rises
)

// A Yielding limit throttles background work while clients are active. It lowers its rate while
// operations take much longer than their best time, because a local or remote disk, network or
// CPU that clients also need is then saturated.
type Yielding struct {
	Limit
	others func() bool

	// Limit.mu guards the following fields.
	most  int64
	best  [33]time.Duration // best duration for each size, in powers of two
	since time.Time         // start of the current interval
	ratio float64           // sum of the slowdowns of the interval's n operations
	n     int
}

// NewYielding returns a limit of at most rate bytes per second. A rate of 0 or less is unlimited
// and never throttles. others reports whether clients are active, and may be nil.
func NewYielding(rate int64, others func() bool) *Yielding {
	y := &Yielding{rate: rate, most: rate, others: others}
	if rate > 0 && others != nil {
		y.rate = max(1, rate/lowest) // start slowly, to spare active clients
	}
	return y
}

// SetRate changes the maximum rate. If that differs, throttling starts again from it.
func (y *Yielding) SetRate(rate int64) {
	y.mu.Lock()
	defer y.mu.Unlock()
	if rate != y.most {
		y.most, y.rate = rate, rate
	}
}

// Wait is like Limit.Wait. An urgent call restores the full rate, for the other callers too.
func (y *Yielding) Wait(ctx context.Context, n int, urgent bool) error {
	if y.others != nil && (urgent || !y.others()) {
		y.mu.Lock()
		y.rate = y.most
		y.mu.Unlock()
	}
	return y.Limit.Wait(ctx, n)
}

// Do waits for n bytes, and then runs and times an operation on them. A nil limit only runs the operation.
func (y *Yielding) Do(ctx context.Context, n int, operation func() error) error {
	if y == nil {
		return operation()
	}
	if err := y.Wait(ctx, n, false); err != nil {
		return err
	}
	begun := time.Now()
	if err := operation(); err != nil {
		return err
	}
	y.Took(n, time.Since(begun))
	return nil
}

// Took records that an operation on n bytes took d, not counting its time in Wait.
func (y *Yielding) Took(n int, d time.Duration) {
	y.mu.Lock()
	defer y.mu.Unlock()
	if y.most <= 0 || y.others == nil || d <= 0 {
		return
	}
	best := &y.best[min(bits.Len(uint(n)), len(y.best)-1)]
	if *best == 0 || d < *best {
		*best = d
	} else {
		*best += (d - *best) / 4096 // drift upwards, in case the machine has changed
	}
	y.ratio += float64(d) / float64(*best)
	y.n++
	now := time.Now()
	if now.Sub(y.since) < yieldEvery {
		return
	}
	switch ratio := y.ratio / float64(y.n); {
	case ratio > crowded:
		y.rate = max(y.rate*3/4, y.most/lowest, 1)
	case ratio < free:
		y.rate = min(y.rate+max(y.most/32, 1), y.most)
	}
	y.since, y.ratio, y.n = now, 0, 0
}

// DiskPullRate is how many bytes per second one disk fetches for repair, unless a site sets a rate.
const DiskPullRate = 200 << 20

// NodePullRate is the same for all disks of a node together. Each disk adds a small part of its
// bandwidth, so that 24 disks use half of a 10 Gbit/s link.
func NodePullRate(disks int) int64 { return max(100<<20, int64(disks)*(25<<20)) }

// In a node's rate, an SSD counts as ssdWeight other disks. All SSDs together count as at most
// maxSSDWeight disks, which use half of a 25 Gbit/s link.
const ssdWeight, maxSSDWeight = 8, 60

// DisksRate returns the NodePullRate of a node with so many SSDs and other disks.
func DisksRate(ssds, others int) int64 {
	return NodePullRate(others + min(ssds*ssdWeight, maxSSDWeight))
}

// JobRate is how many bytes per second a job moves to or from the disks of a cluster. All of its
// data passes through one node, so it gets no more than a node that is full of SSDs.
func JobRate(ssds, others int) int64 {
	return min(max(DisksRate(ssds, others), DiskPullRate), NodePullRate(maxSSDWeight))
}
