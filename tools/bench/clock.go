package bench

import (
	"time"
)

// A clock schedules the start of a worker's operations, whether or not earlier ones have
// finished. A server's delay then counts for every operation that it holds up, not only for the
// one in progress.
type clock struct {
	due   time.Time
	every time.Duration
}

// newClock returns the clock of worker i of n, which together start rate operations per second.
func newClock(begin time.Time, rate, i, n int) *clock {
	between := time.Second / time.Duration(rate)
	return &clock{due: begin.Add(time.Duration(i) * between), every: time.Duration(n) * between}
}

// next returns the start time of the next operation, which may be in the past.
func (c *clock) next() time.Time {
	due := c.due
	c.due = due.Add(c.every)
	return due
}
