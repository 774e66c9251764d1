package oncrpc

import (
	"encoding/binary"
	"math/rand/v2"
	"net"
	"net/netip"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hawserfs/hawser/internal/ioqueue"
	"github.com/hawserfs/hawser/internal/optrace"
	"github.com/hawserfs/hawser/nfsd/internal/places"
	"github.com/hawserfs/hawser/nfsd/xdr"
)

// A Conn is one connection.
type Conn struct {
	id     uint64
	s      *Server
	nc     net.Conn
	rdma   *rdmaConn  // nc, if the transport is RDMA; otherwise nil
	client netip.Addr // invalid unless the transport is TCP or RDMA
	share  *share     // set by Server.add; nil for a datagram
	src    source     // owned by the read loop
	used   bool       // a record has arrived; likewise
	out    sink       // owned by the writer
	closed chan struct{}
	done   chan struct{} // closed when all work for the connection has ended

	replies *ioqueue.Queue // see Call.ReserveReply
	places  *places.Pool   // of the calls in flight

	transport TransportSecurity // set by the read loop while no call is in flight

	// Coarse timestamps for Server.expire. Zero means that nothing is in progress.
	readSince  atomic.Int64 // when the current record began to arrive
	writeSince atomic.Int64 // when the current write began
	active     atomic.Int64 // when the last call arrived
	draining   atomic.Bool
	throttled  atomic.Int32 // calls in Throttle
	delayed    atomic.Int32 // calls in Delay

	answered atomic.Int32 // our calls whose reply has arrived and that Wait has not returned yet

	mu       sync.Mutex
	changed  sync.Cond // signalled when inflight, unsent or isClosed changes
	isClosed bool
	readDone bool
	err      error
	onClose  []func()
	inflight int        // calls received and not yet answered
	queue    []outgoing // to be written
	batch    []outgoing // owned by the writer
	segs     net.Buffers
	unsent   int // bytes in queue and batch
	writing  bool
	xid      uint32
	pending  map[uint32]*Pending
}

// An outgoing is a message to be written.
type outgoing struct {
	x    *exchange // the call that it answers; nil for a call of ours
	enc  *xdr.Encoder
	size int
}

func newConn(s *Server, nc net.Conn) *Conn {
	c := &Conn{
		id:     s.nextID.Add(1),
		s:      s,
		nc:     nc,
		closed: make(chan struct{}),
		done:   make(chan struct{}),
		xid:    rand.Uint32(),
	}
	if a, ok := nc.RemoteAddr().(*net.TCPAddr); ok {
		c.client = a.AddrPort().Addr().Unmap()
	}
	c.replies = ioqueue.New(replyLimit, s.replies)
	c.places = places.OfCalls(s.cfg.MaxInFlight)
	c.changed.L = &c.mu
	c.src.init(nc)
	c.out.init(nc)
	c.active.Store(s.tick.Load())
	return c
}

// ID numbers the connection among those of its Server, from 1. It is never reused.
func (c *Conn) ID() uint64 { return c.id }

// RemoteAddr returns the peer's address.
func (c *Conn) RemoteAddr() net.Addr { return c.nc.RemoteAddr() }

// LocalAddr returns our address.
func (c *Conn) LocalAddr() net.Addr { return c.nc.LocalAddr() }

// OnClose arranges for fn to be called, in a goroutine of this package, after the connection
// closes. If it is already closed, fn starts at once.
func (c *Conn) OnClose(fn func()) {
	c.mu.Lock()
	if !c.readDone {
		c.onClose = append(c.onClose, fn)
		c.mu.Unlock()
		return
	}
	c.mu.Unlock()
	go fn()
}

// Close closes the connection. Calls in flight run to completion, but their replies are dropped.
func (c *Conn) Close() { c.close(ErrClosed) }

// Done returns a channel that is closed when the connection is closed and all its calls have
// ended.
func (c *Conn) Done() <-chan struct{} { return c.done }

// Err returns why the connection was closed, or nil if it is open.
func (c *Conn) Err() error {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.err
}

// close closes the connection because of err.
func (c *Conn) close(err error) {
	c.mu.Lock()
	if c.isClosed {
		c.mu.Unlock()
		return
	}
	c.isClosed = true
	c.err = err
	pending := c.pending
	c.pending = nil
	close(c.closed)
	c.changed.Broadcast()
	if !c.writing {
		c.dropQueue()
	}
	c.mu.Unlock()
	_ = c.nc.Close()
	for _, p := range pending {
		p.reply <- result{err: ErrClosed}
	}
	switch err {
	case errBadRecord, errBigRecord, errBadHeader, errSlowRead, errSlowWrite, errOverloaded, errNoCredit, errNoAnswer:
		c.s.stats.closed.Add(1)
		c.s.cfg.Logger.Warn("closed connection to misbehaving peer", "peer", c.nc.RemoteAddr(), "err", err)
	default:
		c.s.cfg.Logger.Debug("connection closed", "peer", c.nc.RemoteAddr(), "err", err)
	}
}

// finish closes c.done if all work for the connection has ended. c.mu is held.
func (c *Conn) finish() {
	if c.isClosed && c.readDone && c.inflight == 0 && !c.writing {
		select {
		case <-c.done:
		default:
			close(c.done)
			c.s.forget(c)
		}
	}
}

// drain stops reading calls. The connection closes after the last reply is written.
func (c *Conn) drain() {
	c.draining.Store(true)
	_ = c.nc.SetReadDeadline(time.Unix(1, 0))
}

// Silence returns how long ago the last call arrived, or else the connection was opened. Its resolution is 250 ms.
func (c *Conn) Silence() time.Duration {
	active := c.active.Load()
	return time.Duration(c.s.tick.Load()-active) * tickLen
}

// isIdle reports whether no call is being served or awaited.
func (c *Conn) isIdle() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.inflight == 0 && len(c.pending) == 0
}

// unsentBytes returns how many bytes wait to be written.
func (c *Conn) unsentBytes() int {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.unsent
}

// readLoop calls read, which handles one message, until the connection closes or is drained.
func (c *Conn) readLoop(read func() error) {
	var err error
	for err == nil && !c.draining.Load() {
		err = read()
	}
	c.src.release()
	c.mu.Lock()
	if c.draining.Load() {
		for !c.isClosed && (c.inflight > 0 || len(c.queue) > 0 || c.writing) {
			c.changed.Wait()
		}
		err = errDrained
	}
	c.mu.Unlock()
	c.endReading(err)
}

// endReading closes the connection after its last call was read, and runs the OnClose functions.
func (c *Conn) endReading(err error) {
	c.close(err)
	c.mu.Lock()
	c.readDone = true
	fns := c.onClose
	c.onClose = nil
	c.mu.Unlock()
	for _, fn := range fns {
		fn()
	}
	c.mu.Lock()
	c.finish()
	c.mu.Unlock()
}

// waitForCapacity waits until another call may start, and counts it as in flight. It returns
// false if the connection is closed.
func (c *Conn) waitForCapacity() bool {
	s := c.s
	c.mu.Lock()
	defer c.mu.Unlock()
	for !c.isClosed && (c.inflight >= c.maxInFlight() || c.unsent > maxBatch ||
		c.unsent > 0 && s.unsent.Load() > int64(s.cfg.ReplyMemory)) {
		c.changed.Wait()
	}
	if c.isClosed {
		return false
	}
	c.inflight++
	return true
}

// readRecord reads one record (RFC 5531 §11). It starts serving a call, or delivers a reply.
func (c *Conn) readRecord() error {
	src := &c.src
	if err := src.fill(markSize); err != nil {
		return err
	}
	mark := binary.BigEndian.Uint32(src.peek(markSize))
	n, last := int(mark&^lastFrag), mark&lastFrag != 0
	if n > c.s.cfg.MaxRecord {
		return errBigRecord
	}
	if !c.used {
		c.used = true
		answered, err := c.answerProbe(n)
		if answered || err != nil {
			return err
		}
	}
	if n >= 8 {
		// Check the XID and the message type before allocating a buffer for the rest.
		if src.buffered() < markSize+8 {
			c.readSince.Store(c.s.tick.Load())
			if err := src.fill(markSize + 8); err != nil {
				return err
			}
		}
		head := src.peek(markSize + 8)
		if binary.BigEndian.Uint32(head[8:]) == msgReply {
			return c.readReply(binary.BigEndian.Uint32(head[4:]), n, last)
		}
	}
	c.readSince.Store(0)
	x := getExchange()
	if c.s.cfg.Observe != nil {
		x.trace = &x.traced
		x.trace.Start(c.client)
	}
	if !c.waitForCapacity() {
		x.free()
		return ErrClosed
	}
	need := n + callCost
	if !last {
		// A fragmented record may grow to the limit. Acquire all of that now, because two
		// readers that each hold some and wait for more could deadlock.
		need = c.s.cfg.MaxRecord + callCost
	}
	cost, ok := c.acquireRequest(need)
	var buf *buffer
	size, err := 0, error(ErrClosed)
	if ok {
		c.s.starts.Pass()
		if src.buffered() < markSize+n || !last {
			x.trace.Enter(optrace.Transfer)
		}
		buf, size, err = c.readBody(n, last)
		x.trace.Enter(optrace.Queue)
	}
	if err == nil && size < 8 {
		err = errBadRecord
	}
	if err != nil {
		x.free()
		buf.free()
		if ok {
			c.releaseRequest(cost)
		}
		c.mu.Lock()
		c.inflight--
		c.mu.Unlock()
		return err
	}
	now := c.s.tick.Load()
	if c.active.Load() != now {
		c.active.Store(now)
	}
	c.s.stats.calls.Add(1)
	x.conn, x.buf, x.cost = c, buf, cost
	x.args.Init(buf.b[:size])
	if c.s.cfg.TLS != nil && c.transport == TransportNone && isProbe(buf.b[:size]) {
		return c.acceptTLS(x)
	}
	c.s.workers.serve(x)
	return nil
}

// readBody reads a record whose first mark, for n bytes, is next in the source.
func (c *Conn) readBody(n int, last bool) (*buffer, int, error) {
	src := &c.src
	src.r += markSize
	buf := getBuffer(n)
	size := 0
	for {
		if src.buffered() < n {
			c.readSince.Store(c.s.tick.Load())
		}
		if n > 0 {
			if src.buf == nil {
				if err := src.fill(1); err != nil {
					return buf, 0, err
				}
			}
			if err := src.read(buf.b[size : size+n]); err != nil {
				return buf, 0, err
			}
		}
		size += n
		if last {
			c.readSince.Store(0)
			return buf, size, nil
		}
		if src.buffered() < markSize {
			c.readSince.CompareAndSwap(0, c.s.tick.Load())
			if err := src.fill(markSize); err != nil {
				return buf, 0, err
			}
		}
		mark := binary.BigEndian.Uint32(src.peek(markSize))
		src.r += markSize
		n, last = int(mark&^lastFrag), mark&lastFrag != 0
		if n == 0 && !last {
			return buf, 0, errBadRecord // empty fragments could continue forever
		}
		if size+n > c.s.cfg.MaxRecord {
			return buf, 0, errBigRecord
		}
		if size+n > len(buf.b) {
			bigger := getBuffer(max(size+n, min(2*len(buf.b), c.s.cfg.MaxRecord)))
			copy(bigger.b, buf.b[:size])
			buf.free()
			buf = bigger
		}
	}
}
