package nfs3

import (
	"sync/atomic"
	"time"

	"github.com/hawserfs/hawser/cluster/meter"
)

// A Meter records the latency and failures of each procedure except NULL. Programs may
// share one. The zero value is ready for concurrent use.
type Meter struct {
	latency [numProcs]meter.Histogram
	failed  [numProcs]atomic.Uint64
}

var processStart = time.Now()

// monotonic is cheaper than time.Now, which also reads the wall clock.
func monotonic() time.Duration { return time.Since(processStart) }

func (m *Meter) observe(proc uint32, took time.Duration, st status) {
	if m == nil {
		return
	}
	m.latency[proc].Observe(took)
	if st != statusOK {
		m.failed[proc].Add(1)
	}
}

// Each calls fn for each procedure that has been executed.
func (m *Meter) Each(fn func(procedure string, took meter.Snapshot, failed uint64)) {
	for i := range m.latency {
		if s := m.latency[i].Snapshot(); s.Count() > 0 {
			fn(procedures[i].name, s, m.failed[i].Load())
		}
	}
}

// Calls returns the number of calls executed.
func (m *Meter) Calls() (n uint64) {
	m.Each(func(_ string, took meter.Snapshot, _ uint64) { n += took.Count() })
	return n
}
