package peer

import (
	"bufio"
	"context"
	"fmt"
	"io"
	"net"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/internal/quickio"
	"golang.org/x/sync/semaphore"
)

const (
	readBuffer = 64 << 10 // bytes of a connection's read buffer
	// windowed is the size from which a request body counts against the connection's limit of
	// bytes in flight.
	windowed = 64 << 10
	// stuckAfter is how long a cancelled call whose body is in transfer waits for progress
	// before it closes the connection.
	stuckAfter = 250 * time.Millisecond
	// silentTicks is how many PingIntervals a connection may go without receiving a byte.
	silentTicks = 3
)

// A Response is the result of a call.
type Response struct {
	From cluster.NodeID // the responding node, since another node may have taken over the address
	Head []byte         // valid until Release
	Body []byte         // valid until Release

	buf *Buffer
}

// Release returns the response's memory to its pool. It may be called more than once.
func (r *Response) Release() {
	buf := r.buf
	r.buf, r.Head, r.Body = nil, nil, nil
	buf.Release()
}

// A call is a request in flight. The connection's mutex guards it until done is signalled.
type call struct {
	id        uint32
	held      charge
	abandoned bool // the caller has stopped waiting
	done      chan struct{}

	// into, if not nil, receives the end of the response body.
	into *Into

	status cluster.Errno
	resp   Response
	err    error
}

var callPool = sync.Pool{New: func() any { return &call{done: make(chan struct{}, 1)} }}

// A clientConn is a connection that this node dialed for calls.
type clientConn struct {
	flow
	e      *Endpoint
	slot   *connSlot
	addr   string
	conn   net.Conn
	w      frameWriter
	free   chan uint32 // unused indexes of calls
	window *semaphore.Weighted
	stop   chan struct{} // closed by fail
	once   sync.Once

	windowSize int64 // bytes

	// Only Endpoint.keeper uses these fields.
	lastRead, lastSent int64
	missed             int
	draining           int // ticks
	lastGen            uint32
	unused             time.Duration
	retired            bool // it has left its slot, because it was unused

	dst destination // the memory of filling; its mutex is taken after mu

	mu      sync.Mutex
	calls   []*call
	shares  map[cluster.StoreID]*share
	filling *call // the call into whose memory readLoop is reading
	gen     uint32
	err     error
}

// newClientConn wraps a connection that has exchanged hellos, and starts its goroutines.
func newClientConn(e *Endpoint, slot *connSlot, addr string, conn net.Conn, a *hello) (*clientConn, bool) {
	calls := min(int(a.calls), e.cfg.MaxCalls)
	window := min(int64(a.bytes), e.cfg.MaxBytes)
	if slot.bulk { // the receiver holds the bodies of all of them in memory
		window = min(window, max(window/4*3, MaxBody))
	}
	c := &clientConn{
		e: e, slot: slot, addr: addr, node: a.node, conn: conn,
		free:   make(chan uint32, calls),
		window: semaphore.NewWeighted(window),
		stop:   make(chan struct{}),
		calls:  make([]*call, calls),
		shares: map[cluster.StoreID]*share{},

		windowSize: window,
	}
	for i := range calls {
		c.free <- uint32(i)
	}
	c.w.init(conn)
	if !e.register(c) {
		_ = conn.Close()
		return nil, false
	}
	ok := e.spawn(func() { c.w.run(c.stop) }) && e.spawn(c.readLoop)
	if !ok {
		c.fail(ErrClosed)
	}
	return c, ok
}

// fail ends the connection and the calls on it.
func (c *clientConn) fail(err error) {
	c.once.Do(func() {
		if inUse := c.slot.cur.CompareAndSwap(c, nil); inUse {
			c.e.noteFailure(c.addr)
		}
		err = lost(c.addr, err)
		c.mu.Lock()
		c.err = err
		calls, filling := c.calls, c.filling
		c.calls = nil
		c.mu.Unlock()
		close(c.stop)
		_ = c.conn.Close()
		c.w.fail(err)
		for _, k := range calls {
			if k != nil && k != filling && !k.abandoned {
				k.err = err
				k.done <- struct{}{}
			}
		}
		c.e.unregister(c)
	})
}

func (c *clientConn) transport() net.Conn { return c.conn }

func (c *clientConn) awaitsReply() bool { return len(c.free) < cap(c.free) }

// tick is called each PingInterval.
func (c *clientConn) tick() {
	if reason := c.e.outdated(c.conn); reason != nil {
		c.drain(reason)
	}
	c.retireIfUnused()
	read, sent := c.read.Load(), c.w.sent.Load()
	idle := read == c.lastRead || sent == c.lastSent
	if read == c.lastRead {
		c.missed++
	} else {
		c.missed = 0
	}
	c.lastRead, c.lastSent = read, sent
	if c.missed > silentTicks {
		c.fail(errSilent)
		return
	}
	if idle {
		c.w.sendLater(newFrame(&header{typ: framePing}, nil, nil))
	}
}

// meter counts the bytes read from a connection.
type meter struct {
	conn io.Reader
	n    *atomic.Int64
}

func (m meter) Read(p []byte) (int, error) {
	n, err := m.conn.Read(p)
	m.n.Add(int64(n))
	return n, err
}

// readFrame reads one frame. buf is nil for a frame without a payload.
func readFrame(r *bufio.Reader, h *header) (head, body []byte, buf *Buffer, err error) {
	if err = readHeader(r, h); err != nil {
		return nil, nil, nil, err
	}
	return readPayload(r, h)
}

func readHeader(r *bufio.Reader, h *header) error {
	var b [headerSize]byte
	if _, err := io.ReadFull(r, b[:]); err != nil {
		return err
	}
	return h.parse(&b)
}

// readPayload reads what follows a header.
func readPayload(r *bufio.Reader, h *header) (head, body []byte, buf *Buffer, err error) {
	n := h.payload()
	if n == 0 {
		return nil, nil, nil, nil
	}
	buf = newBuffer(n)
	if _, err = io.ReadFull(r, buf.b[:n]); err == nil {
		head, body, err = h.verify(buf.b[:n])
	}
	if err != nil {
		buf.Release()
		return nil, nil, nil, err
	}
	return head, body, buf, nil
}

// readLoop reads responses until the connection ends.
func (c *clientConn) readLoop() {
	r := bufio.NewReaderSize(meter{quickio.New(c.conn), &c.read}, readBuffer)
	for {
		var h header
		err := readHeader(r, &h)
		if err == nil {
			if k := c.fills(&h); k != nil {
				if err = c.fill(r, &h, k); err == nil {
					c.received(&h)
					continue
				}
			}
		}
		if err != nil {
			c.fail(err)
			return
		}
		head, body, buf, err := readPayload(r, &h)
		if err != nil {
			c.fail(err)
			return
		}
		c.received(&h)
		switch h.typ {
		case framePong:
			buf.Release()
		case frameResponse:
			k, ok := c.take(h.id)
			if !ok {
				buf.Release()
				c.fail(fmt.Errorf("%w: reply to an unknown call", errProtocol))
				return
			}
			if k == nil {
				buf.Release()
				continue
			}
			k.status = cluster.Errno(h.status)
			k.resp = Response{From: c.node, Head: head, Body: body, buf: buf}
			k.done <- struct{}{}
		default:
			buf.Release()
			c.fail(fmt.Errorf("%w: unexpected frame type %d", errProtocol, h.typ))
			return
		}
	}
}

// take removes the call that a response belongs to, and returns it unless it was abandoned.
func (c *clientConn) take(id uint32) (k *call, ok bool) {
	slot := id & (1<<slotBits - 1)
	c.mu.Lock()
	if int(slot) >= len(c.calls) || c.calls[slot] == nil || c.calls[slot].id != id {
		failed := c.err != nil
		c.mu.Unlock()
		return nil, failed
	}
	k = c.calls[slot]
	c.calls[slot] = nil
	abandoned, held := k.abandoned, k.held
	c.mu.Unlock()
	c.release(slot, held)
	if abandoned {
		return nil, true
	}
	return k, true
}

// release frees a call's slot and its charge.
func (c *clientConn) release(slot uint32, held charge) {
	if held.bytes > 0 {
		c.window.Release(held.bytes)
	}
	c.free <- slot
	held.leaveShare()
}

// occupy waits for a slot and for some bytes of the window.
func (c *clientConn) occupy(ctx context.Context, stop <-chan struct{}, bytes int64) (slot uint32, _ error) {
	select {
	case slot = <-c.free:
	default:
		select {
		case slot = <-c.free:
		case <-ctx.Done():
			return 0, ctx.Err()
		case <-stop:
			return 0, ErrStopped
		case <-c.stop:
			return 0, c.failure()
		}
	}
	if err := c.acquire(ctx, c.window, bytes); err != nil {
		c.free <- slot
		return 0, err
	}
	return slot, nil
}

// call sends a request and waits for the response.
func (c *clientConn) call(ctx context.Context, stop <-chan struct{}, h *header, into *Into, head []byte, body [][]byte, size int) (*Response, error) {
	held, err := c.enterShare(ctx, size)
	if err != nil {
		return nil, err
	}
	slot, err := c.occupy(ctx, stop, held.bytes)
	if err != nil {
		held.leaveShare()
		return nil, err
	}
	k := callPool.Get().(*call)
	k.abandoned, k.held, k.into, k.err, k.resp = false, held, into, nil, Response{}

	c.mu.Lock()
	if c.err != nil {
		c.mu.Unlock()
		callPool.Put(k)
		return nil, c.err
	}
	c.gen++
	k.id = c.gen<<slotBits | slot
	c.calls[slot] = k
	c.mu.Unlock()

	h.id = k.id
	f := newFrame(h, head, body)
	refers := len(f.bodies) > 0
	f.wait = refers
	if into != nil {
		c.w.sendLater(f) // a write to a full socket would not end with ctx
	} else {
		// An error means that the connection failed, which ends the call as well.
		_ = c.w.send(f)
	}

	select {
	case <-k.done:
	case <-ctx.Done():
		err = ctx.Err()
	case <-stop:
		err = ErrStopped
	}
	if err != nil && c.abandon(k, slot, f, refers) {
		return nil, err
	}
	if refers {
		<-f.written
		f.recycle()
	}
	resp, status, err := k.resp, k.status, k.err
	k.into, k.resp = nil, Response{}
	callPool.Put(k)
	if err != nil {
		return nil, err
	}
	if size >= FullSize {
		c.sentFullSize.Store(true)
	}
	if status != cluster.OK {
		err = statusError(status, resp.Body)
		resp.Release()
		return nil, err
	}
	return &resp, nil
}

// acquire takes n units of one of the connection's limits.
func (c *clientConn) acquire(ctx context.Context, limit *semaphore.Weighted, n int64) error {
	if n == 0 || limit.TryAcquire(n) {
		return nil
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	done := make(chan struct{})
	defer close(done)
	go func() {
		select {
		case <-c.stop:
			cancel()
		case <-done:
		}
	}()
	if err := limit.Acquire(ctx, n); err != nil {
		if failed := c.failure(); failed != nil {
			return failed
		}
		return err
	}
	return nil
}

// failure returns why the connection ended, or nil.
func (c *clientConn) failure() error {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.err
}

// abandon ends a call whose caller has given up. It returns false if the call completed first.
// Once it returns true, the request's body is no longer used.
func (c *clientConn) abandon(k *call, slot uint32, f *outFrame, refers bool) bool {
	c.mu.Lock()
	if c.filling == k { // the response is arriving, so the server has nothing to cancel
		k.abandoned = true
		c.dst.detach()
		c.mu.Unlock()
		return true
	}
	if c.calls == nil || c.calls[slot] != k {
		c.mu.Unlock()
		<-k.done
		return false
	}
	if refers && c.w.drop(f) {
		c.calls[slot] = nil
		c.mu.Unlock()
		c.release(slot, k.held)
		f.recycle()
		callPool.Put(k)
		return true
	}
	k.abandoned = true
	id := k.id
	c.mu.Unlock()
	c.w.sendLater(newFrame(&header{typ: frameCancel, id: id}, nil, nil))
	if refers {
		c.awaitWritten(f)
		f.recycle()
	}
	return true
}

// awaitWritten waits until the writer has finished a frame. It closes the connection if no byte is
// sent for stuckAfter, so it cannot block indefinitely.
func (c *clientConn) awaitWritten(f *outFrame) {
	done, moved := f.written, &c.w.sent
	select {
	case <-done:
		return
	default:
	}
	t := time.NewTicker(stuckAfter)
	defer t.Stop()
	last := moved.Load()
	for {
		select {
		case <-done:
			return
		case <-t.C:
			if now := moved.Load(); now == last {
				c.fail(errSilent)
			} else {
				last = now
			}
		}
	}
}
