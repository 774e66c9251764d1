// Package meter provides latency histograms that are cheap enough to update for every operation.
package meter

import (
	"math/bits"
	"sync/atomic"
	"time"
)

// The first bucket's upper bound is 2^firstBit ns, and each further bound is four times the
// previous one, from 8.2 µs to 8.6 s. The last bucket has no bound.
const (
	firstBit = 13
	// Buckets is the number of buckets.
	Buckets = 12
)

// Bounds are the upper bounds of all buckets but the last, in seconds.
var Bounds = func() (b [Buckets - 1]float64) {
	for i := range b {
		b[i] = time.Duration(1 << (firstBit + 2*i)).Seconds()
	}
	return b
}()

// A Histogram counts durations. Its methods may be called concurrently; the zero
// Histogram is empty.
type Histogram struct {
	buckets [Buckets]atomic.Uint64
	sum     atomic.Int64 // ns
}

// Observe counts d. It neither locks nor allocates.
func (h *Histogram) Observe(d time.Duration) {
	h.buckets[bucket(d)].Add(1)
	h.sum.Add(int64(d))
}

// bucket returns the first bucket whose upper bound is at least d.
func bucket(d time.Duration) int {
	if d <= 1<<firstBit {
		return 0
	}
	return min((bits.Len64(uint64(d-1))-firstBit+1)/2, Buckets-1)
}

// A Snapshot is a copy of a Histogram's counters.
type Snapshot struct {
	Buckets [Buckets]uint64 // not cumulative
	Sum     time.Duration
}

// Snapshot returns the current counters.
func (h *Histogram) Snapshot() (s Snapshot) {
	for i := range h.buckets {
		s.Buckets[i] = h.buckets[i].Load()
	}
	s.Sum = time.Duration(h.sum.Load())
	return s
}

// Count returns the number of observations.
func (s *Snapshot) Count() (n uint64) {
	for _, b := range s.Buckets {
		n += b
	}
	return n
}
