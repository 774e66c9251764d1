package peer

import (
	"bufio"
	"context"
	"fmt"
	"net"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/internal/quickio"
	"github.com/hawserfs/hawser/internal/tcpopt"
)

// A Handler serves one request, in its own goroutine. ctx ends at the caller's deadline, when
// the caller cancels, or when the connection ends. An error that is or wraps a cluster.Errno is
// sent with that number, a context's error as EAGAIN, and any other as EINTERNAL. The caller
// also receives its text.
type Handler func(ctx context.Context, req *Request) (Reply, error)

// A Request is a call as its handler sees it.
type Request struct {
	From  cluster.NodeID
	Group cluster.GroupID
	Head  []byte // valid until the reply is written, or what Keep returned is released
	Body  []byte // likewise

	buf *Buffer
}

// Keep transfers ownership of the request's memory to the caller. Head and Body stay valid until
// the returned buffer, which may be nil, is released. Call it at most once, before the handler
// returns.
func (r *Request) Keep() *Buffer {
	b := r.buf
	r.buf = nil
	return b
}

// A Reply is a handler's response.
type Reply struct {
	Head []byte   // copied when the handler returns; at most MaxHead bytes
	Body [][]byte // sent without being copied if large; must not change until Done is called; at most MaxBody bytes
	// File is sent after Body, as a part of it. This package does not checksum its bytes, so
	// only services whose callers verify the bodies may use it.
	File FileRange
	Done func() // called once, when Body and File were written or never will be; may be nil
}

// A serverConn is a connection that a peer dialed for calls.
type serverConn struct {
	flow
	e    *Endpoint
	conn net.Conn
	w    frameWriter
	ctx  context.Context
	stop context.CancelFunc
	once sync.Once
	wg   sync.WaitGroup // handlers and writer

	// Only Endpoint.keeper uses these fields.
	lastRead int64
	missed   int

	completed atomic.Bool // a frame has been read since the last tick

	calls atomic.Int32 // in flight
	bytes atomic.Int64 // in the bodies of those calls

	mu      sync.Mutex
	cancels map[uint32]context.CancelFunc
}

// serve serves a peer's connection until it ends and its handlers have
// returned.
func (e *Endpoint) serve(conn net.Conn, from cluster.NodeID) {
	s := &serverConn{e: e, node: from, conn: conn, cancels: make(map[uint32]context.CancelFunc)}
	s.ctx, s.stop = context.WithCancel(e.ctx)
	if peerCertificate(conn) != nil {
		s.ctx = tcpopt.WithEncryption(s.ctx)
	}
	s.w.init(conn)
	if !e.register(s) {
		_ = conn.Close()
		s.stop()
		return
	}
	s.wg.Go(func() {
		s.w.run(s.ctx.Done())
	})
	err := s.readLoop()
	s.fail(err)
	s.wg.Wait()
	e.cfg.Logger.Debug("peer connection closed", "peer", from, "reason", err)
}

// fail ends the connection. Handlers that still run see their context end.
func (s *serverConn) fail(err error) {
	s.once.Do(func() {
		s.stop()
		_ = s.conn.Close()
		s.w.fail(lost(s.conn.RemoteAddr().String(), err))
		s.e.unregister(s)
	})
}

func (s *serverConn) transport() net.Conn { return s.conn }

func (s *serverConn) awaitsReply() bool { return false }

// tick is called each PingInterval. An idle dialer sends pings, so a connection that receives
// nothing has lost its peer or its network.
//
// On a busy link, one large request can take many intervals, and the dialer's pings wait behind it.
// The dialer then gets a pong without a ping, or it would give up a connection that works.
func (s *serverConn) tick() {
	read, completed := s.read.Load(), s.completed.Swap(false)
	if read != s.lastRead {
		if !completed {
			s.w.sendLater(newFrame(&header{typ: framePong}, nil, nil))
		}
		s.lastRead, s.missed = read, 0
		return
	}
	if s.missed++; s.missed > silentTicks {
		s.fail(errSilent)
	}
}

// readLoop reads requests until the connection ends. It never waits for a handler, because the
// dialer observes the limits in the hello.
func (s *serverConn) readLoop() error {
	r := bufio.NewReaderSize(meter{quickio.New(s.conn), &s.read}, readBuffer)
	for {
		var h header
		head, body, buf, err := readFrame(r, &h)
		if err != nil {
			return err
		}
		if err := s.ctx.Err(); err != nil { // a closed connection can still have buffered requests
			buf.Release()
			return err
		}
		s.received(&h)
		s.completed.Store(true)
		switch h.typ {
		case framePing:
			buf.Release()
			s.w.sendLater(newFrame(&header{typ: framePong}, nil, nil))
		case frameCancel:
			buf.Release()
			s.mu.Lock()
			cancel := s.cancels[h.id]
			s.mu.Unlock()
			if cancel != nil {
				cancel()
			}
		case frameRequest:
			req := &Request{From: s.node, Group: cluster.GroupID(h.group), Head: head, Body: body, buf: buf}
			if err := s.start(&h, req); err != nil {
				buf.Release()
				return err
			}
		default:
			buf.Release()
			return fmt.Errorf("%w: unexpected frame type %d", errProtocol, h.typ)
		}
	}
}

// start starts a request's handler.
func (s *serverConn) start(h *header, req *Request) error {
	calls, bytes := s.calls.Add(1), s.bytes.Add(int64(h.bodyLen))
	if int(calls) > s.e.cfg.MaxCalls || bytes > s.e.cfg.MaxBytes+int64(s.e.cfg.MaxCalls)*windowed {
		return fmt.Errorf("%w: too many calls in flight", errProtocol)
	}
	handler := s.e.handler(h.service, req.Group)
	if handler == nil {
		handler = unserved
	}
	var ctx context.Context
	var cancel context.CancelFunc
	if h.timeout > 0 {
		ctx, cancel = context.WithTimeout(s.ctx, time.Duration(h.timeout)*time.Millisecond)
	} else {
		ctx, cancel = context.WithCancel(s.ctx)
	}
	id, service, size := h.id, h.service, int64(h.bodyLen)
	s.mu.Lock()
	if s.cancels[id] != nil {
		s.mu.Unlock()
		cancel()
		return fmt.Errorf("%w: duplicate call ID", errProtocol)
	}
	s.cancels[id] = cancel
	s.mu.Unlock()
	s.wg.Go(func() {
		reply, err := handler(ctx, req)
		cancel()
		s.mu.Lock()
		delete(s.cancels, id)
		s.mu.Unlock()
		s.calls.Add(-1)
		s.bytes.Add(-size)
		s.reply(id, service, req, reply, err)
	})
	return nil
}

func unserved(context.Context, *Request) (Reply, error) { return Reply{}, cluster.EAGAIN }

// reply sends a response and then releases the request, to which the response may refer.
func (s *serverConn) reply(id uint32, service Service, req *Request, reply Reply, err error) {
	h := header{typ: frameResponse, service: service, id: id}
	size := reply.File.Len
	for _, b := range reply.Body {
		size += len(b)
	}
	if err == nil && (len(reply.Head) > MaxHead || size > MaxBody) {
		err = fmt.Errorf("%w: reply of %d + %d bytes", ErrTooLarge, len(reply.Head), size)
	}
	head, body, file, done := reply.Head, reply.Body, reply.File, reply.Done
	if err != nil {
		status, text := errorStatus(err)
		h.status = uint16(status)
		head, body, file = nil, [][]byte{[]byte(text)}, FileRange{}
	}
	f := newFileFrame(&h, head, body, file)
	buf := req.buf
	req.buf = nil
	if f.refers() {
		f.done = func() {
			buf.Release()
			if done != nil {
				done()
			}
		}
		_ = s.w.send(f)
		return
	}
	buf.Release()
	if done != nil {
		done()
	}
	_ = s.w.send(f)
}
