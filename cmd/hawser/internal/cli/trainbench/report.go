package trainbench

import (
	"time"

	"github.com/hawserfs/hawser/tools/bench"
)

// A Report is the result of Run.
type Report struct {
	Config    Config     `json:"settings"`
	Prepared  bool       `json:"prepared"` // an earlier invocation wrote the dataset
	Workloads []Workload `json:"workloads"`
}

// A Workload holds one workload's results, in epoch order.
type Workload struct {
	Name   string  `json:"name"`
	Epochs []Epoch `json:"epochs"`
}

// An Epoch is the result of one pass over a workload's files. Latencies are per
// sample; a checkpoint's samples are its files.
type Epoch struct {
	Samples      uint64            `json:"samples"`
	Files        int               `json:"files"`
	Bytes        int64             `json:"bytes"`
	Seconds      float64           `json:"seconds"`
	SampleRate   float64           `json:"samples_per_second"`
	MBRate       float64           `json:"megabytes_per_second"`            // 10^6 bytes
	Utilization  *float64          `json:"accelerator_utilization_percent"` // nil without compute time
	P50          float64           `json:"p50_us"`
	P95          float64           `json:"p95_us"`
	P99          float64           `json:"p99_us"`
	CallsPerFile *float64          `json:"calls_per_file"`  // nil unless on NFS
	Calls        map[string]uint64 `json:"calls,omitempty"` // by operation
}

// measure times run, a pass over files, and counts the NFS calls of dir's mount meanwhile.
func measure(dir string, files fileSet, run func() (*bench.Histogram, error)) (Epoch, error) {
	pattern() // generate it before the clock starts
	calls := callCounter(dir)
	before, start := calls(), time.Now()
	latency, err := run()
	if err != nil {
		return Epoch{}, err
	}
	seconds := max(time.Since(start), 1).Seconds()
	after := calls()

	micros := func(q float64) float64 { return float64(latency.Quantile(q)) / float64(time.Microsecond) }
	e := Epoch{
		Samples: latency.Count(), Files: files.count, Bytes: int64(files.count) * files.size, Seconds: seconds,
		P50: micros(0.5), P95: micros(0.95), P99: micros(0.99),
	}
	e.SampleRate, e.MBRate = float64(e.Samples)/seconds, float64(e.Bytes)/1e6/seconds
	if before != nil && after != nil {
		var total uint64
		e.Calls = map[string]uint64{}
		for op, n := range after {
			if n > before[op] {
				e.Calls[op] = n - before[op]
				total += e.Calls[op]
			}
		}
		e.CallsPerFile = new(float64(total) / float64(files.count))
	}
	return e, nil
}
