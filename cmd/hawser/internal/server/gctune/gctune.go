// Package gctune sizes the garbage collector's headroom by the cost of a collection.
//
// Go's default lets the heap double. That collects a small heap hundreds of times per
// second under load, and doubles the memory of large caches, which contain few pointers
// and are cheap to mark.
package gctune

import (
	"os"
	"runtime"
	"runtime/debug"
	"runtime/metrics"
	"sync"
	"sync/atomic"
)

const (
	minHeadroom = 64 << 20
	// minHeap is the runtime's smallest heap goal at 100 percent. It scales with the percentage.
	minHeap = 4 << 20
)

var (
	once    sync.Once
	started atomic.Bool // the process is the program, and not a test
)

// Start adjusts the collector after every cycle for the rest of the process's life.
// It leaves the headroom alone if the environment sets GOGC.
func Start() {
	started.Store(true)
	if os.Getenv("GOGC") == "" {
		once.Do(adjust)
	}
}

func adjust() {
	s := []metrics.Sample{{Name: "/gc/heap/live:bytes"}, {Name: "/gc/scan/total:bytes"}}
	metrics.Read(s)
	debug.SetGCPercent(percent(s[0].Value.Uint64(), s[1].Value.Uint64()))
	runtime.AddCleanup(new(*byte), func(struct{}) { adjust() }, struct{}{})
}

// percent returns the GOGC value for a live heap of which a cycle scans the given bytes.
func percent(live, scanned uint64) int {
	live = max(live, minHeap)
	return int(100 * max(minHeadroom, live/4, min(2*scanned, live)) / live)
}
