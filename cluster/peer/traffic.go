package peer

import (
	"net"
	"sync/atomic"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/internal/tcpopt"
)

// Traffic is what the connections with one node have shown about the link to it, between two calls
// of Endpoint.Traffic.
type Traffic struct {
	// Stalled says that a connection has waited for a reply all the time, and has received nothing.
	// The node may merely be slow to answer.
	Stalled bool
	// SentFullSize and ReceivedFullSize say that a message of at least FullSize has arrived.
	SentFullSize, ReceivedFullSize bool
}

// A flow records the traffic of one connection.
type flow struct {
	node cluster.NodeID // on the other side
	read atomic.Int64   // bytes

	sentFullSize, receivedFullSize atomic.Bool

	// Endpoint.surveying guards these values from the previous survey.
	surveyedRead    int64
	surveyedWaiting bool
	segments        tcpopt.Segments
}

func (f *flow) traffic() *flow { return f }

// received records a complete frame.
func (f *flow) received(h *header) {
	if h.payload() >= FullSize {
		f.receivedFullSize.Store(true)
	}
}

// Traffic describes the time since its previous call, so only one component may use it. Nodes
// with nothing to report are left out.
func (e *Endpoint) Traffic() map[cluster.NodeID]Traffic {
	e.surveying.Lock()
	defer e.surveying.Unlock()
	all := map[cluster.NodeID]Traffic{}
	for _, c := range e.liveConns() {
		f := c.traffic()
		read, waiting := f.read.Load(), c.awaitsReply()
		stalled := waiting && f.surveyedWaiting && read == f.surveyedRead
		f.surveyedRead, f.surveyedWaiting = read, waiting
		sent, received := f.sentFullSize.Swap(false), f.receivedFullSize.Swap(false)
		if stalled || sent || received {
			t := all[f.node]
			all[f.node] = Traffic{t.Stalled || stalled, t.SentFullSize || sent, t.ReceivedFullSize || received}
		}
	}
	return all
}

// Failed returns the addresses to which a connection for calls has ended, or has not opened promptly,
// since its previous call. Only one component may use it.
func (e *Endpoint) Failed() map[string]bool {
	e.mu.Lock()
	defer e.mu.Unlock()
	failed := e.failed
	e.failed = nil
	return failed
}

func (e *Endpoint) noteFailure(addr string) {
	e.mu.Lock()
	defer e.mu.Unlock()
	if e.failed == nil {
		e.failed = map[string]bool{}
	}
	e.failed[addr] = true
}

// Segments returns the TCP segments that the open connections have sent to each node since its
// previous call, so only one component may use it.
func (e *Endpoint) Segments() map[cluster.NodeID]tcpopt.Segments {
	e.surveying.Lock()
	defer e.surveying.Unlock()
	all := map[cluster.NodeID]tcpopt.Segments{}
	for _, c := range e.liveConns() {
		total, ok := tcpopt.CountSegments(socketOf(c.transport()))
		if !ok {
			continue
		}
		f := c.traffic()
		all[f.node] = all[f.node].Add(total.Sub(f.segments))
		f.segments = total
	}
	return all
}

// socketOf returns the connection that carries conn's TLS records, or else conn.
func socketOf(conn net.Conn) net.Conn {
	if secure, ok := conn.(*tlsConn); ok {
		return secure.socket.Conn
	}
	return conn
}
