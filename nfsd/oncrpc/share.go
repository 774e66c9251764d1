package oncrpc

import (
	"net/netip"

	"github.com/hawserfs/hawser/internal/ioqueue"
	"github.com/hawserfs/hawser/nfsd/internal/places"
)

// clientShares is how many clients it takes to exhaust the request memory, or a pool of
// registered memory.
const clientShares = 4

// A share bounds the memory that the connections of one client address hold together, so that a
// machine whose calls do not finish leaves room for the others, however many connections it has.
// A call always takes from its share before it takes from the common memory. What exceeds the
// share therefore waits in a queue of that client alone.
type share struct {
	conns          int    // guarded by Server.mu
	requests       budget // of Server.requests
	calls, replies budget // of the pools of an rdmaDevice
}

// joinShare returns a client's share for a new connection. s.mu is held.
func (s *Server) joinShare(client netip.Addr) *share {
	sh := s.shares[client]
	if sh == nil {
		sh = new(share)
		sh.requests.max = max(s.requests.max/clientShares, 1)
		sh.requests.places = places.OfMemory(sh.requests.max)
		sh.calls.max = int64(s.poolSize() / clientShares)
		sh.replies.max = sh.calls.max
		s.shares[client] = sh
	}
	sh.conns++
	return sh
}

// leaveShare undoes joinShare after the last call of a connection has ended. s.mu is held.
func (s *Server) leaveShare(c *Conn) {
	c.share.conns--
	if c.share.conns == 0 {
		delete(s.shares, c.client)
		s.requests.waited.Add(c.share.requests.waited.Load())
	}
}

// RequestQueue describes the calls that wait for request memory. They have not been read, so their users are unknown.
func (s *Server) RequestQueue() ioqueue.Stats {
	s.mu.Lock()
	defer s.mu.Unlock()
	all := append(make([]ioqueue.Stats, 0, 1+len(s.shares)), s.requests.waits())
	for _, sh := range s.shares {
		all = append(all, sh.requests.waits())
	}
	sum := ioqueue.Sum(all...)
	sum.Bytes, sum.Admitted = s.requests.used.Load(), s.stats.calls.Load()
	return sum
}

// A charge is the request memory of one call, in bytes. Each budget caps it at its own limit.
type charge struct{ share, server int }

// acquireRequest waits for n bytes of request memory. It returns false if the connection closes first.
func (c *Conn) acquireRequest(n int) (charge, bool) {
	own, ok := c.share.requests.acquire(n, c.closed)
	if !ok {
		return charge{}, false
	}
	common, ok := c.s.requests.acquire(n, c.closed)
	if !ok {
		c.share.requests.release(own)
		return charge{}, false
	}
	return charge{own, common}, true
}

func (c *Conn) releaseRequest(cost charge) {
	c.s.requests.release(cost.server)
	c.share.requests.release(cost.share)
}

// NeedPlaces adds to t the call's place in its connection and, unless the call is small, its places in request memory.
func (c *Call) NeedPlaces(t *places.Ticket) {
	x := c.exchange
	if x == nil {
		return
	}
	t.Need(x.conn.places, 1)
	if x.cost.server > smallCall {
		t.Need(x.conn.share.requests.places, x.cost.share)
		t.Need(x.conn.s.requests.places, x.cost.server)
	}
}
