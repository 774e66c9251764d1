// Package speedtest measures one disk, or one direction of a link between two nodes, for `hawser qualify`.
//
// The part may be in use, and may be very slow. If a test filled the part's queue, heartbeats and Raft logs
// would wait, and the cluster would take the part for slow (package slow) or for failed. A test therefore
// has one request in flight, and enlarges its requests only while they stay short. It also ends much sooner
// than slow.Window.
package speedtest

import (
	"context"
	"slices"
	"time"
)

// MaxBytes is the most that a test writes, reads or sends.
const MaxBytes = 256 << 20

const (
	// The sizes of requests are powers of two within these limits, in bytes.
	minRequest, maxRequest = 16 << 10, 8 << 20
	// A request is doubled if its data took less than growBelow, and halved if its data took more than shrinkAbove.
	growBelow, shrinkAbove = 25 * time.Millisecond, 75 * time.Millisecond

	// latencySamples is the most operations that are timed for a latency.
	latencySamples = 31
)

// limitBytes returns the bytes that a test may move if its caller asks for some.
func limitBytes(asked int64) int64 { return min(max(asked, minRequest), MaxBytes) }

// A transfer is a series of requests. It starts no request after its duration, and none that would exceed its bytes.
type transfer struct {
	bytes    int64 // at least minRequest
	duration time.Duration
	latency  time.Duration // of a request with next to no data
}

// run makes the requests, and returns their rate in 10^6 bytes per second and their total size.
func (t transfer) run(ctx context.Context, request func(offset, size int64) error) (rate float64, moved int64, _ error) {
	type progress struct {
		bytes int64
		at    time.Time
	}
	var before []progress // each request
	began := time.Now()
	for size := int64(minRequest); moved+size <= t.bytes && (moved == 0 || time.Since(began) < t.duration); {
		if err := ctx.Err(); err != nil {
			return 0, moved, err
		}
		sent := time.Now()
		before = append(before, progress{moved, sent})
		if err := request(moved, size); err != nil {
			return 0, moved, err
		}
		moved += size
		switch forData := time.Since(sent) - t.latency; {
		case forData < growBelow:
			size = min(2*size, maxRequest)
		case forData > shrinkAbove:
			size = max(size/2, minRequest)
		}
	}
	// The first half of the requests is left out. Those are small, and may profit from a burst allowance.
	half := before[len(before)/2]
	took := max(time.Since(half.at), time.Microsecond)
	return float64(moved-half.bytes) / 1e6 / took.Seconds(), moved, nil
}

// latencies times an operation repeatedly, and returns the times in rising order. It starts no operation after the budget.
func latencies(budget time.Duration, operation func() error) ([]time.Duration, error) {
	var times []time.Duration
	for total := time.Duration(0); len(times) < latencySamples && total < budget; {
		began := time.Now()
		if err := operation(); err != nil {
			return nil, err
		}
		took := time.Since(began)
		times = append(times, took.Round(time.Microsecond))
		total += took
	}
	slices.Sort(times)
	return times, nil
}
