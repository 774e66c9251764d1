package peer

import (
	"context"
	"fmt"
	"io"
	"net"
	"sync"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/internal/quickio"
)

// streamBacklog is how many accepted streams may wait for Accept.
const streamBacklog = 64

// A streamConn is a raw stream that is closed with its endpoint.
type streamConn struct {
	net.Conn
	flow
	quick    io.ReadWriter // Conn, for Read and Write
	e        *Endpoint
	accepted bool
	addr     string // of the other side, if this one has dialed
	request  bool   // from DialRequest
	watch    streamWatch
	once     sync.Once
}

func newStreamConn(e *Endpoint, conn net.Conn, node cluster.NodeID, accepted bool) *streamConn {
	return &streamConn{Conn: conn, quick: quickio.New(conn), node: node, e: e, accepted: accepted}
}

// StreamNode returns the node at the other end of a stream from DialStream or a Streams
// listener. Callers need it because another node may have taken over an address.
func StreamNode(conn net.Conn) cluster.NodeID {
	if c, ok := conn.(*streamConn); ok {
		return c.node
	}
	return ""
}

// Read reads from the stream. Most messages are small, however large the reader's buffer is.
func (c *streamConn) Read(p []byte) (int, error) {
	n, err := c.quick.Read(p[:min(len(p), quickio.MaxSize)])
	c.read.Add(int64(n))
	c.watch.asked.Store(false)
	return n, err
}

// Write writes to the stream. It fails if it stalls; see checkProgress.
func (c *streamConn) Write(p []byte) (int, error) {
	c.watch.asked.Store(true)
	c.watch.writes.Add(1)
	c.watch.writing.Add(1)
	defer c.watch.writing.Add(-1)
	return c.quick.Write(p)
}

// Close closes the stream.
func (c *streamConn) Close() (err error) {
	c.once.Do(func() {
		err = c.Conn.Close()
		c.e.unregister(c)
		if c.accepted {
			c.e.released()
		}
	})
	return err
}

func (c *streamConn) fail(error) { _ = c.Close() }

func (c *streamConn) transport() net.Conn { return c.Conn }

// tick closes a stream once its user can redial with TLS, or with new keys, and when it has
// stalled. It does not time out idle streams.
func (c *streamConn) tick() {
	if !c.accepted && c.e.outdated(c.Conn) != nil {
		_ = c.Close()
	}
	c.checkProgress()
}

// DialStream opens a raw stream to group g at addr. The stream is closed if nothing has been
// read since the last write, and the node stops responding.
func (e *Endpoint) DialStream(ctx context.Context, addr string, g cluster.GroupID) (net.Conn, error) {
	return e.dialStream(ctx, addr, g, false)
}

// DialRequest is DialStream for a single request. The stream is closed if the node stops
// responding at any time, even in the middle of its reply.
func (e *Endpoint) DialRequest(ctx context.Context, addr string, g cluster.GroupID) (net.Conn, error) {
	return e.dialStream(ctx, addr, g, true)
}

func (e *Endpoint) dialStream(ctx context.Context, addr string, g cluster.GroupID, request bool) (net.Conn, error) {
	conn, a, err := e.dial(ctx, addr, useStream, g, nil)
	if err != nil {
		return nil, fmt.Errorf("%w: %s: %w", ErrUnreachable, addr, err)
	}
	c := newStreamConn(e, conn, a.node, false)
	c.addr, c.request = addr, request
	if !e.register(c) {
		_ = c.Close()
		return nil, ErrClosed
	}
	return c, nil
}

// A streamListener accepts one group's streams.
type streamListener struct {
	e     *Endpoint
	group cluster.GroupID
	conns chan net.Conn
	done  chan struct{}
	once  sync.Once
}

// Streams returns the listener for raw streams to group g. It returns the same listener until
// that is closed.
func (e *Endpoint) Streams(g cluster.GroupID) net.Listener {
	e.mu.Lock()
	defer e.mu.Unlock()
	if s := e.streams[g]; s != nil {
		return s
	}
	s := &streamListener{e: e, group: g, conns: make(chan net.Conn, streamBacklog), done: make(chan struct{})}
	if e.closed {
		close(s.done)
		s.once.Do(func() {})
		return s
	}
	e.streams[g] = s
	return s
}

func (e *Endpoint) hasStreams(g cluster.GroupID) bool {
	e.mu.Lock()
	defer e.mu.Unlock()
	return e.streams[g] != nil
}

// deliver hands an accepted stream to its group's listener, or closes it.
func (e *Endpoint) deliver(c *streamConn, g cluster.GroupID) {
	e.mu.Lock()
	s := e.streams[g]
	ok := s != nil && !e.closed && e.authorize(c.Conn) == nil
	if ok {
		e.conns[c] = struct{}{}
		select {
		case s.conns <- c:
		default:
			ok = false
		}
	}
	e.mu.Unlock()
	if !ok {
		_ = c.Close()
	}
}

// Accept waits for the next stream.
func (s *streamListener) Accept() (net.Conn, error) {
	select {
	case c := <-s.conns:
		return c, nil
	case <-s.done:
		return nil, net.ErrClosed
	}
}

// Close stops accepting streams and closes those that still wait for Accept.
func (s *streamListener) Close() error {
	s.once.Do(func() {
		s.e.mu.Lock()
		if s.e.streams[s.group] == s {
			delete(s.e.streams, s.group)
		}
		s.e.mu.Unlock()
		close(s.done)
		for {
			select {
			case c := <-s.conns:
				_ = c.Close()
				continue
			default:
			}
			return
		}
	})
	return nil
}

// Addr returns the endpoint's address.
func (s *streamListener) Addr() net.Addr { return s.e.Addr() }
