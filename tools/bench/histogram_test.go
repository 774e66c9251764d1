package bench

import (
	"reflect"
	"slices"
	"testing"
	"time"

	"pgregory.net/rapid"

	_ "github.com/hawserfs/hawser/internal/testutil/fixedseed"
)

// latencies generates latencies of all magnitudes.
var latencies = rapid.Custom(func(t *rapid.T) time.Duration {
	return time.Duration(rapid.Int64Range(0, 1<<rapid.IntRange(0, maxBits).Draw(t, "bits")-1).Draw(t, "ns"))
})

func TestQuantileIsNearTheExactOne(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		all := rapid.SliceOfN(latencies, 1, 300).Draw(t, "latencies")
		q := rapid.Float64Range(0, 1).Draw(t, "q")
		var h Histogram
		for _, d := range all {
			h.Record(d)
		}
		slices.Sort(all)
		rank := 0
		for float64(rank+1) < q*float64(len(all)) {
			rank++
		}
		want, got := all[rank], h.Quantile(q)
		if diff := (got - want).Abs(); diff > want/100 {
			t.Fatalf("quantile %v of %v is %v, want %v", q, all, got, want)
		}
	})
}

func TestMergeEqualsCountingAll(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		var parts [2]Histogram
		var all Histogram
		for i := range parts {
			for _, d := range rapid.SliceOfN(latencies, 0, 50).Draw(t, "latencies") {
				parts[i].Record(d)
				all.Record(d)
			}
		}
		parts[0].Merge(&parts[1])
		if !reflect.DeepEqual(parts[0], all) {
			t.Fatal("merged histograms differ from one that counted all")
		}
	})
}

func TestHistogramIsBounded(t *testing.T) {
	var h Histogram
	h.Record(time.Millisecond)
	if size := h.counts.ByteSize(); size > 40<<10 {
		t.Errorf("a histogram is %d bytes", size)
	}
	if n := testing.AllocsPerRun(100, func() { h.Record(time.Millisecond) }); n > 0 {
		t.Errorf("Record allocates %v times", n)
	}
	h.Record(-1)
	h.Record(maxLatency + 1)
	if h.Quantile(0) != 0 || h.Quantile(1) != maxLatency {
		t.Errorf("%v to %v: what is out of range is not counted at its ends", h.Quantile(0), h.Quantile(1))
	}
	if (&Histogram{}).Quantile(0.5) != 0 {
		t.Error("an empty histogram has a median")
	}
}
