package monitor

import (
	"cmp"
	"maps"
	"slices"
	"time"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/internal/activity"
)

// An Order sorts rows, highest first.
type Order string

// The orders.
const (
	ByLoad    Order = "load" // bytes and requests together
	ByRead    Order = "read"
	ByWrite   Order = "write"
	ByOps     Order = "ops"
	ByLatency Order = "latency" // p99
)

func (o Order) check() error {
	if !slices.Contains([]Order{ByLoad, ByRead, ByWrite, ByOps, ByLatency}, o) {
		return cluster.EINVAL.Errorf("cannot sort by %q: use load, read, write, ops or latency", o)
	}
	return nil
}

// A score is the sort key of a row. The load breaks ties.
type score struct{ key, load uint64 }

func (o Order) score(s *activity.Stats) score {
	var key uint64
	switch o {
	case ByRead:
		key = s.Read
	case ByWrite:
		key = s.Written
	case ByOps:
		key = s.Ops
	case ByLatency:
		key = uint64(s.Latency.Quantile(0.99))
	}
	return score{key, s.Load()}
}

// highest returns up to n keys, in the order of their scores.
func highest[K comparable](scores map[K]score, n int) []K {
	keys := slices.SortedFunc(maps.Keys(scores), func(a, b K) int {
		x, y := scores[a], scores[b]
		return cmp.Or(cmp.Compare(y.key, x.key), cmp.Compare(y.load, x.load))
	})
	return keys[:min(len(keys), max(n, 0))]
}

// tallies holds the rows that had requests.
type tallies[K comparable] map[K]*tally

func (t tallies[K]) add(key K, s *activity.Stats, period time.Duration) {
	if s.Ops == 0 {
		return
	}
	if t[key] == nil {
		t[key] = new(tally)
	}
	t[key].add(s, period)
}

func (t tallies[K]) first(q TopQuery) []K {
	scores := map[K]score{}
	for key, x := range t {
		scores[key] = q.Sort.score(&x.stats)
	}
	return highest(scores, q.Limit)
}
