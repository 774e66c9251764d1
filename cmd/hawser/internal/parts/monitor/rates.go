package monitor

import (
	"time"

	"github.com/hawserfs/hawser/internal/activity"
)

// Throughput is requests and file data per second. An NFSv4 COMPOUND is one request.
type Throughput struct {
	Read  float64 `json:"read_bytes_per_second"`
	Write float64 `json:"write_bytes_per_second"`
	Ops   float64 `json:"ops_per_second"`
}

func (t *Throughput) add(c activity.Counts, period time.Duration) {
	if s := period.Seconds(); s > 0 {
		t.Read += float64(c.Read) / s
		t.Write += float64(c.Written) / s
		t.Ops += float64(c.Ops) / s
	}
}

// Rates describe the requests of some period. Latencies are 0 if there were none.
type Rates struct {
	Throughput
	P50 time.Duration `json:"p50_ns"`
	P95 time.Duration `json:"p95_ns"`
	P99 time.Duration `json:"p99_ns"`
	// CacheHit is the share of reads that did not wait for a store; nil without reads.
	CacheHit *float64 `json:"cache_hit_ratio"`
}

// A tally combines the stats of several nodes, whose windows can differ in length.
type tally struct {
	throughput Throughput
	stats      activity.Stats
}

func (t *tally) add(s *activity.Stats, period time.Duration) {
	t.throughput.add(s.Counts, period)
	t.stats.Merge(s)
}

func (t *tally) rates() Rates {
	s := &t.stats
	r := Rates{Throughput: t.throughput, P50: s.Latency.Quantile(0.5), P95: s.Latency.Quantile(0.95), P99: s.Latency.Quantile(0.99)}
	if reads := s.Hits + s.Misses; reads > 0 {
		r.CacheHit = new(float64(s.Hits) / float64(reads))
	}
	return r
}

func ratesOf(s *activity.Stats, period time.Duration) Rates {
	var t tally
	t.add(s, period)
	return t.rates()
}
