package bench

import (
	"time"
)

// A clock says when a worker's operations are to begin, whether the ones before
// have ended or not: what a server delays counts for all that wait, and not only
// for the one that it was doing.
type clock struct {
	due   time.Time
	every time.Duration
}

// newClock returns the clock of worker i of n that begin rate operations a second.
func newClock(begin time.Time, rate, i, n int) *clock {
	between := time.Second / time.Duration(rate)
	return &clock{due: begin.Add(time.Duration(i) * between), every: time.Duration(n) * between}
}

// next returns when the next operation is to begin. That may be over.
func (c *clock) next() time.Time {
	due := c.due
	c.due = due.Add(c.every)
	return due
}
