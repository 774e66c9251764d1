package oncrpc

import "time"

const (
	// throttledInFlight limits the calls of a connection while one of them is throttled, so
	// that its backlog stays in the client instead of the server's shared memory.
	throttledInFlight = 8
	// maxThrottle is less than the 60 s after which Linux reports a server as not responding.
	maxThrottle = 45 * time.Second
	drainPoll   = 250 * time.Millisecond
)

// Throttle blocks a handler for d, at most 45 s, to slow its client down. It returns early
// if the connection closes or the server shuts down.
func (c *Call) Throttle(d time.Duration) {
	conn := c.Conn
	if conn == nil {
		return
	}
	conn.throttled.Add(1)
	defer conn.throttled.Add(-1) // the reply wakes the read loop
	for d = min(d, maxThrottle); d > 0 && !conn.draining.Load(); d -= drainPoll {
		select {
		case <-time.After(min(d, drainPoll)):
		case <-conn.closed:
			return
		}
	}
}

// maxInFlight returns how many calls the connection may have in progress.
func (c *Conn) maxInFlight() int {
	if c.throttled.Load() > 0 {
		return min(throttledInFlight, c.s.cfg.MaxInFlight)
	}
	return c.s.cfg.MaxInFlight
}
