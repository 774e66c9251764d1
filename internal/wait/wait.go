// Package wait provides interruptible sleeps, backoff, and timers for pollers.
package wait

import (
	"context"
	"time"
)

// Sleep waits for d. It returns false if ctx ends first.
func Sleep(ctx context.Context, d time.Duration) bool {
	if d <= 0 {
		return ctx.Err() == nil
	}
	select {
	case <-time.After(d):
		return true
	case <-ctx.Done():
		return false
	}
}

// tickGrid is the spacing of the instants at which pollers wake.
const tickGrid = 250 * time.Millisecond

// Tick is time.After for pollers of which a process has many. It rounds the deadline to
// a multiple of d or of 250 ms, whichever is less, so that they all wake together:
// waking an idle process costs far more than a typical poll.
func Tick(d time.Duration) <-chan time.Time { return TickFrom(time.Now(), d) }

// TickFrom is Tick for an interval that began at start.
func TickFrom(start time.Time, d time.Duration) <-chan time.Time {
	// Round drops the monotonic clock, so it must yield only a duration.
	return time.After(start.Add(d).Round(min(d, tickGrid)).Sub(start) - time.Since(start))
}

// NextTick waits for Tick(d). It returns false if ctx ends first.
func NextTick(ctx context.Context, d time.Duration) bool {
	select {
	case <-Tick(d):
		return ctx.Err() == nil
	case <-ctx.Done():
		return false
	}
}
