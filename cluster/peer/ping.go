package peer

import (
	"context"
	"errors"

	"github.com/hawserfs/hawser/cluster"
)

// serviceNone never has a handler. Every release refuses a call to it at once.
const serviceNone Service = 0

// Ping returns nil if the process at addr responds before ctx ends. The request
// does not queue behind bulk data. A saturated link can still drop it several
// times, so any other bytes received from that node meanwhile count as a response.
func (e *Endpoint) Ping(ctx context.Context, addr string) error {
	before := e.received(addr)
	resp, err := e.Call(ctx, addr, serviceNone, cluster.ClusterGroup, nil)
	switch {
	case err == nil:
		resp.Release()
		return nil
	case errors.Is(err, ErrUnreachable), errors.Is(err, ErrConnection):
		return err
	case errors.Is(err, cluster.EAGAIN), ctx.Err() != nil && e.received(addr) > before:
		return nil
	}
	return err
}

// received returns the bytes read on the open call connections to and from the
// node at addr.
func (e *Endpoint) received(addr string) (n int64) {
	e.mu.Lock()
	defer e.mu.Unlock()
	var node cluster.NodeID
	for conn := range e.conns {
		if c, ok := conn.(*clientConn); ok && c.addr == addr {
			node = c.node
			n += c.read.Load()
		}
	}
	return n + e.receivedFromLocked(node)
}

// receivedFrom returns the bytes read on the open call connections that a node has dialed.
func (e *Endpoint) receivedFrom(node cluster.NodeID) int64 {
	e.mu.Lock()
	defer e.mu.Unlock()
	return e.receivedFromLocked(node)
}

func (e *Endpoint) receivedFromLocked(node cluster.NodeID) (n int64) {
	for conn := range e.conns {
		if s, ok := conn.(*serverConn); ok && s.node == node {
			n += s.read.Load()
		}
	}
	return n
}
