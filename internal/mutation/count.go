package mutation

import "sync/atomic"

// records is nil unless a test counts. A counter that was always on would synchronize all readers,
// and so hide their races from the race detector.
var records atomic.Pointer[atomic.Int64]

// CountRecords makes all state machines of the process add to total, until stop is called.
func CountRecords(total *atomic.Int64) (stop func()) {
	records.Store(total)
	return func() { records.Store(nil) }
}

// ReadRecords notes that a state machine has read n records, or has stepped over them.
// It does nothing without the build tag.
func ReadRecords(n int) {
	if !Enabled {
		return
	}
	if total := records.Load(); total != nil {
		total.Add(int64(n))
	}
}
