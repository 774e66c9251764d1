package oncrpc

import (
	"context"
	"sync/atomic"
	"time"
)

const (
	// throttledInFlight limits the calls of a connection while one of them is throttled, so
	// that its backlog stays in the client instead of the server's shared memory.
	throttledInFlight = 8
	drainPoll         = 250 * time.Millisecond
)

// MaxThrottle is the longest pause of Throttle or Delay. It is less than the 60 s after which
// Linux reports a server as not responding.
const MaxThrottle = 45 * time.Second

// Throttle blocks a handler for d, at most 45 s, to slow its client down. It returns early
// if the connection closes or the server shuts down. Over RDMA it ends the validity of the
// arguments, so a handler calls it last.
func (c *Call) Throttle(d time.Duration) {
	if c.Conn != nil && d > 0 {
		c.releaseChunks()
		c.Conn.pause(&c.Conn.throttled, d)
	}
}

// Delay is like Throttle, but slows only this call, because the connection's other calls can be
// those of other users. It slows the connection too while half of the request memory, or of the
// client's share of it, is in use.
func (c *Call) Delay(d time.Duration) {
	if c.Conn != nil && d > 0 {
		c.releaseChunks()
		c.Conn.pause(&c.Conn.delayed, d)
	}
}

// Hold is like Delay for a wait whose length is not known in advance. It calls await with a context that
// ends after limit, or when Delay would return early. It first frees the arguments, so that the waiting
// calls of many clients leave the request memory to others. A handler therefore calls it last.
func (c *Call) Hold(limit time.Duration, await func(context.Context)) {
	ctx, cancel := context.WithTimeout(c.Context(), limit)
	defer cancel()
	if c.exchange != nil {
		c.exchange.freeArguments()
	}
	if conn := c.Conn; conn != nil {
		go func() {
			conn.awaitEnd(ctx)
			cancel()
		}()
	}
	await(ctx)
}

// HasRoom reports whether at most half of the calls that the connection may have are in progress. A long
// Hold then keeps no other call of the client waiting, such as the renewal of its lease.
func (c *Call) HasRoom() bool {
	conn := c.Conn
	if conn == nil {
		return false
	}
	limit := conn.maxInFlight()
	if conn.rdma != nil {
		limit = min(limit, conn.rdma.credits)
	}
	conn.mu.Lock()
	defer conn.mu.Unlock()
	return conn.inflight <= limit/2
}

// awaitEnd returns when the connection is closed or drained, or ctx ends.
func (c *Conn) awaitEnd(ctx context.Context) {
	for !c.draining.Load() {
		select {
		case <-time.After(drainPoll):
		case <-c.closed:
			return
		case <-ctx.Done():
			return
		}
	}
}

func (c *Conn) pause(count *atomic.Int32, d time.Duration) {
	count.Add(1)
	defer count.Add(-1) // the reply wakes the read loop
	for d = min(d, MaxThrottle); d > 0 && !c.draining.Load(); d -= drainPoll {
		select {
		case <-time.After(min(d, drainPoll)):
		case <-c.closed:
			return
		}
	}
}

// maxInFlight returns how many calls the connection may have in progress.
func (c *Conn) maxInFlight() int {
	if c.throttled.Load() > 0 || c.delayed.Load() > 0 && (c.share.requests.halfUsed() || c.s.requests.halfUsed()) {
		return min(throttledInFlight, c.s.cfg.MaxInFlight)
	}
	return c.s.cfg.MaxInFlight
}
