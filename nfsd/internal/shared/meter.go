package shared

import (
	"fmt"
	"sync/atomic"
	"time"

	"github.com/hawserfs/hawser/cluster/meter"
)

// maxProcedures exceeds the procedure numbers of NFSv3 and NLM.
const maxProcedures = 24

// A Procedure is a procedure number of one RPC program.
type Procedure interface {
	~uint32
	fmt.Stringer
}

// A Meter records the latency and failures of each procedure of a program. Identities may
// share one. The zero value is ready for concurrent use.
type Meter[P Procedure] struct {
	latency [maxProcedures]meter.Histogram
	failed  [maxProcedures]atomic.Uint64
}

// Observe records a call.
func (m *Meter[P]) Observe(proc P, took time.Duration, failed bool) {
	m.latency[proc].Observe(took)
	if failed {
		m.failed[proc].Add(1)
	}
}

// Each calls fn for each procedure that has been executed.
func (m *Meter[P]) Each(fn func(procedure string, took meter.Snapshot, failed uint64)) {
	for i := range m.latency {
		if s := m.latency[i].Snapshot(); s.Count() > 0 {
			fn(P(i).String(), s, m.failed[i].Load())
		}
	}
}

// Calls returns the number of calls executed.
func (m *Meter[P]) Calls() (n uint64) {
	m.Each(func(_ string, took meter.Snapshot, _ uint64) { n += took.Count() })
	return n
}
