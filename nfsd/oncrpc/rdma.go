package oncrpc

import (
	"encoding/binary"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/hawserfs/hawser/internal/descriptors"
	"github.com/hawserfs/hawser/internal/verbs"
	"github.com/hawserfs/hawser/nfsd/internal/places"
	"github.com/hawserfs/hawser/nfsd/internal/rpcrdma"
)

const (
	// inlineSize is the size in bytes of the largest message in either direction, and of the
	// buffers for them. It is the default of Linux clients.
	inlineSize = 4096
	// maxCredits bounds the calls in flight on an RDMA connection. Each needs a receive buffer.
	maxCredits = 64
	// sendBuffers is the number of messages that a connection can be sending at once.
	sendBuffers = 28
	// RDMAConnMemory is the most memory, in bytes, that an RDMA connection registers for messages.
	RDMAConnMemory = (maxCredits + maxReverse + sendBuffers) * inlineSize

	// setupErrorFor is how long RDMAError reports a failure.
	setupErrorFor = time.Minute
)

var (
	errNoCredit = errors.New("oncrpc: the peer has more calls in flight than it has credits")
	errRefused  = errors.New("oncrpc: the address is not served")
	errRemoved  = errors.New("oncrpc: the RDMA device was removed")
	errDropped  = errors.New("oncrpc: a call was dropped, which would lose its credit")
)

// ServeRDMA is Serve for RPC-over-RDMA version 1 (RFC 8166). It returns nil after the server is
// shut down, and otherwise the listener's error. If admit is not nil, a connection is accepted
// only if admit returns true for its local address.
func (s *Server) ServeRDMA(ln verbs.Listener, admit func(local netip.Addr) bool) error {
	defer func() { _ = ln.Close() }()
	if !s.track(ln) {
		return ErrClosed
	}
	defer s.untrack(ln)
	for {
		qp, err := ln.Next()
		if err != nil {
			if s.isClosed() {
				return nil
			}
			return err
		}
		if !descriptors.AdmitRDMA() {
			s.stats.refused.Add(1)
			qp.Close()
			continue
		}
		r := newRDMAConn(s, qp)
		if err := s.add(r.conn); err != nil {
			s.countRefusal(r.conn.nc, err)
			qp.Close()
			continue
		}
		s.wg.Go(func() { r.run(admit) })
	}
}

// DisconnectRDMA closes the RDMA connections to a local address, and returns their number.
// Together with an admit function that already refuses the address, it leaves none.
func (s *Server) DisconnectRDMA(local netip.Addr) (closed int) {
	return s.closeRDMA(ErrClosed, func(r *rdmaConn) bool { return r.qp.LocalAddr().Addr() == local })
}

// closeRDMA closes the RDMA connections that match because of err, and returns their number.
func (s *Server) closeRDMA(err error, match func(*rdmaConn) bool) (closed int) {
	var g errgroup.Group
	g.SetLimit(32) // each close waits for the adapter
	for _, c := range s.snapshot() {
		if c.rdma != nil && match(c.rdma) {
			closed++
			g.Go(func() error {
				c.close(err)
				return c.rdma.Close() // in case another goroutine is still closing c
			})
		}
	}
	_ = g.Wait()
	return closed
}

// RDMAError returns why the server failed to set up an RDMA connection within the last minute,
// or nil.
func (s *Server) RDMAError() error {
	if f := s.rdma.failure.Load(); f != nil && s.tick.Load()-f.at <= ticks(setupErrorFor) {
		return f.err
	}
	return nil
}

// rdmaState is what the RDMA connections of a Server share.
type rdmaState struct {
	devices rdmaDevices
	failure atomic.Pointer[setupFailure] // the latest

	conns, registered                     atomic.Int64
	calls, errors, pulled, pushed, copied atomic.Uint64
}

type setupFailure struct {
	err error
	at  int64 // a tick
}

// RDMA reports whether c uses RPC-over-RDMA. Its addresses are then *net.TCPAddr too, and the
// peer's has port 0: a client cannot choose its port, and gets another one whenever it
// reconnects, so the port must not be used to recognize retransmissions. Exports treat port 0
// as privileged.
func (c *Conn) RDMA() bool { return c.rdma != nil }

// An rdmaConn is the transport of a Conn that uses RDMA. It takes the place of the net.Conn, but
// has no stream of bytes.
type rdmaConn struct {
	datagramConn // only for its methods that do nothing
	conn         *Conn
	qp           verbs.Conn
	credits      int // granted in every reply
	inline       int // the size of the largest message that the peer can receive
	stop         chan struct{}
	stopOnce     sync.Once

	// Set by open.
	device      *rdmaDevice
	sendBuffers chan verbs.Buffer

	unanswered atomic.Int32 // calls that hold a credit
	reverse    reverseCalls

	mu        sync.Mutex
	transfers int // calls of qp.Do in progress
}

func newRDMAConn(s *Server, qp verbs.Conn) *rdmaConn {
	r := &rdmaConn{
		qp: qp, credits: min(s.cfg.MaxInFlight, maxCredits), stop: make(chan struct{}),
		inline: min(rpcrdma.ReceiveSize(qp.PrivateData()), inlineSize),
	}
	r.conn = newConn(s, r)
	r.conn.rdma = r
	r.conn.places = places.OfCalls(r.credits)
	return r
}

func (r *rdmaConn) LocalAddr() net.Addr { return net.TCPAddrFromAddrPort(r.qp.LocalAddr()) }

func (r *rdmaConn) RemoteAddr() net.Addr {
	return net.TCPAddrFromAddrPort(netip.AddrPortFrom(r.qp.RemoteAddr().Addr(), 0))
}

func (r *rdmaConn) Close() error {
	r.qp.Close()
	return nil
}

// SetReadDeadline ends the wait for the next message. Only Conn.drain calls it.
func (r *rdmaConn) SetReadDeadline(time.Time) error {
	r.stopOnce.Do(func() { close(r.stop) })
	return nil
}

// run accepts the connection, serves it, and releases its memory once it is closed. Its remaining
// calls can no longer post operations.
func (r *rdmaConn) run(admit func(local netip.Addr) bool) {
	c, s := r.conn, r.conn.s
	if admit != nil && !admit(r.qp.LocalAddr().Addr()) {
		c.endReading(errRefused)
		return
	}
	release, err := r.open()
	if err != nil {
		if !errors.Is(err, verbs.ErrClosed) {
			if s.RDMAError() == nil {
				s.cfg.Logger.Warn("failed to accept RDMA connection", "peer", r.RemoteAddr(), "err", err)
			}
			s.rdma.failure.Store(&setupFailure{fmt.Errorf("failed to accept a connection: %w", err), s.tick.Load()})
		}
		c.endReading(err)
		return
	}
	s.rdma.conns.Add(1)
	c.readLoop(r.receive)
	r.qp.Close() // in case another goroutine is still closing c
	release()
	s.rdma.conns.Add(-1)
}

// open registers the buffers for messages and accepts the connection.
func (r *rdmaConn) open() (release func(), err error) {
	s := r.conn.s
	if r.device, err = s.rdma.devices.get(s, r.qp.Device()); err != nil {
		return nil, err
	}
	receives := make([]verbs.Buffer, r.credits+maxReverse)
	memory, release, err := s.register(r.qp.Device(), (len(receives)+sendBuffers)*inlineSize)
	if err != nil {
		return nil, err
	}
	nth := func(i int) verbs.Buffer { return memory.Slice(i*inlineSize, (i+1)*inlineSize) }
	for i := range receives {
		receives[i] = nth(i)
	}
	r.sendBuffers = make(chan verbs.Buffer, sendBuffers)
	for i := range sendBuffers {
		r.sendBuffers <- nth(len(receives) + i)
	}
	if err := r.qp.Accept(rpcrdma.PrivateData(inlineSize), receives); err != nil {
		r.qp.Close()
		release()
		return nil, err
	}
	return release, nil
}

// receive is readRecord for RDMA. It waits for one message, and starts serving the call in it or
// delivers the reply.
func (r *rdmaConn) receive() error {
	buf := getBuffer(inlineSize)
	n, err := r.qp.Receive(r.stop, buf.b)
	if err != nil {
		buf.free()
		return err
	}
	x := getExchange()
	if x.rdma == nil {
		x.rdma = new(rdmaCall)
	}
	h := &x.rdma.header
	payload, err := h.Decode(buf.b[:n])
	switch {
	case errors.Is(err, rpcrdma.ErrDiscard):
		err = nil
	case err == nil && (h.Proc == rpcrdma.Error || isReply(h, payload)):
		r.deliver(h, payload)
	case int(r.unanswered.Add(1)) > r.credits:
		err = errNoCredit
	case err != nil || x.rdma.layout.Plan(h, len(payload), r.conn.s.cfg.MaxRecord) != nil:
		err = r.refuse(h)
	default:
		return r.start(x, buf, payload)
	}
	buf.free()
	x.free()
	return err
}

// isReply reports whether a message is the reply to a call of ours (RFC 8167 §5).
func isReply(h *rpcrdma.Header, payload []byte) bool {
	return h.Proc == rpcrdma.Msg && !h.HasChunks() && len(payload) >= 8 && binary.BigEndian.Uint32(payload[4:]) == msgReply
}

// start admits a call under the same limits as on a stream, and passes it to a worker.
func (r *rdmaConn) start(x *exchange, buf *buffer, payload []byte) error {
	c, s := r.conn, r.conn.s
	if s.cfg.Observe != nil {
		x.trace = &x.traced
		x.trace.Start(c.client)
	}
	if !c.waitForCapacity() {
		buf.free()
		x.free()
		return ErrClosed
	}
	x.conn, x.buf = c, buf
	var ok bool
	if x.cost, ok = c.acquireRequest(int(x.rdma.layout.Size) + callCost); !ok {
		x.drop()
		return ErrClosed
	}
	c.active.Store(s.tick.Load())
	s.stats.calls.Add(1)
	s.rdma.calls.Add(1)
	s.rdma.copied.Add(uint64(len(payload)))
	x.args.Init(payload)
	s.starts.Pass()
	s.workers.serve(x)
	return nil
}

// refuse answers a call with RDMA_ERROR (RFC 8166 §4.5).
func (r *rdmaConn) refuse(h *rpcrdma.Header) error {
	r.conn.s.rdma.errors.Add(1)
	r.unanswered.Add(-1)
	return r.sendInline(func(b []byte) []byte { return h.AppendError(b, uint32(r.credits)) })
}

// sendInline sends the message that encode appends to an empty buffer of inlineSize.
func (r *rdmaConn) sendInline(encode func([]byte) []byte) error {
	b := <-r.sendBuffers
	defer func() { r.sendBuffers <- b }()
	return r.do([]verbs.Op{{Verb: verbs.Send, Local: b.Slice(0, len(encode(b.B[:0])))}})
}

// do executes operations. Server.expire closes the connection if none of its transfers completes
// within Config.WriteTimeout.
func (r *rdmaConn) do(ops []verbs.Op) error {
	c := r.conn
	r.mu.Lock()
	if r.transfers++; r.transfers == 1 {
		c.writeSince.Store(c.s.tick.Load())
	}
	r.mu.Unlock()
	err := r.qp.Do(ops)
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.transfers--; r.transfers == 0 {
		c.writeSince.Store(0)
	} else {
		c.writeSince.Store(c.s.tick.Load())
	}
	return err
}
