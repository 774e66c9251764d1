package peer

import (
	"errors"
	"time"
)

// An open connection costs its buffers and a ping every PingInterval. A node that has once called
// hundreds of others would pay that forever, so it can have the unused ones closed.

var errUnused = errors.New("the connection was not in use")

// CloseUnused makes the endpoint close each connection that it has dialed for calls, once that has
// carried none for d. The next call dials again. If d is 0, as at first, connections stay open.
func (e *Endpoint) CloseUnused(d time.Duration) { e.unusedLimit.Store(int64(d)) }

// retireIfUnused runs at each tick. It first sends new calls to another connection. It closes this
// one at a later tick, when the callers that had already chosen it are done.
func (c *clientConn) retireIfUnused() {
	c.mu.Lock()
	gen := c.gen
	c.mu.Unlock()
	if gen != c.lastGen || c.awaitsReply() {
		c.lastGen, c.unused = gen, 0
		return
	}
	if c.retired {
		c.fail(errUnused)
		return
	}
	c.unused += c.e.cfg.PingInterval
	if limit := time.Duration(c.e.unusedLimit.Load()); limit > 0 && c.unused >= limit {
		c.retired = c.slot.cur.CompareAndSwap(c, nil)
	}
}
