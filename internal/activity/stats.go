package activity

import (
	"math"
	"math/bits"
	"time"
)

// Counts are the requests and the bytes of file data of a node, volume, client or file.
type Counts struct {
	Ops     uint64 `json:"ops"`
	Read    uint64 `json:"read_bytes"`
	Written uint64 `json:"written_bytes"`
}

// Add adds o to c.
func (c *Counts) Add(o Counts) {
	c.Ops += o.Ops
	c.Read += o.Read
	c.Written += o.Written
}

// opWeight is the number of bytes that weigh as much as one request.
const opWeight = 16 << 10

// Load weighs requests and bytes together.
func (c Counts) Load() uint64 { return c.Ops*opWeight + c.Read + c.Written }

// Stats describe the requests that ended in some period.
type Stats struct {
	Counts
	Hits    uint64    `json:"hits"`   // reads that did not wait for a store
	Misses  uint64    `json:"misses"` // reads that did
	Latency Histogram `json:"latency"`
}

// Merge adds o to s.
func (s *Stats) Merge(o *Stats) {
	s.Add(o.Counts)
	s.Hits += o.Hits
	s.Misses += o.Misses
	for i, n := range &o.Latency {
		s.Latency[i] += n
	}
}

// A Histogram counts latencies from 1 µs to two minutes, in four buckets per power of two.
// Nodes exchange it, so the buckets must not change.
type Histogram [104]uint32

// unitShift makes a Histogram's unit 1,024 ns.
const unitShift = 10

func bucketOf(d time.Duration) int {
	units := uint64(max(d, 0)) >> unitShift
	shift := max(bits.Len64(units)-3, 0)
	return min(4*shift+int(units>>shift), len(Histogram{})-1)
}

func bucketStart(i int) time.Duration {
	shift := max(i/4-1, 0)
	return time.Duration(i-4*shift) << (shift + unitShift)
}

// Quantile returns the middle of the bucket with quantile q, or 0 if h is empty.
func (h *Histogram) Quantile(q float64) time.Duration {
	var total float64
	for _, n := range h {
		total += float64(n)
	}
	rank := math.Ceil(q * total)
	for i, n := range h {
		if rank -= float64(n); n > 0 && rank <= 0 {
			return (bucketStart(i) + bucketStart(i+1)) / 2
		}
	}
	return 0
}
