// Package bubble runs tests in a testing/synctest bubble, where time advances only
// while all goroutines are blocked. Such a test must not run in parallel with others.
package bubble

import (
	"runtime"
	"sync/atomic"
	"testing"
	"testing/synctest"
)

var active atomic.Bool

// Active reports whether a test is running in a bubble. It must then avoid sockets:
// a goroutine that waits for one keeps time from advancing.
func Active() bool { return active.Load() }

// Test is synctest.Test for code that keeps channels in a sync.Pool.
func Test(t *testing.T, fn func(*testing.T)) {
	t.Helper()
	emptyPools()
	defer emptyPools()
	active.Store(true)
	defer active.Store(false)
	synctest.Test(t, fn)
}

// Run runs fn as a subtest in a bubble of its own.
func Run(t *testing.T, name string, fn func(*testing.T)) {
	t.Helper()
	t.Run(name, func(t *testing.T) { Test(t, fn) })
}

// emptyPools keeps pooled channels from entering or leaving a bubble.
// A sync.Pool drops its items at the second garbage collection.
func emptyPools() {
	runtime.GC()
	runtime.GC()
}
