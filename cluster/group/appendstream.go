package group

import (
	"bufio"
	"context"
	"net"
	"os"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/internal/wait"
)

// The library's pipeline encodes each message by reflection, and passes it through one more
// goroutine on each side. For a small commit, that costs more than the system calls do. So a
// pipeline uses an append stream: a Raft connection that starts with
// appendStreamMark and then carries only appends and their replies (appendcodec.go).
// The follower's end is in appendserver.go.

const (
	appendStreamMark   = 0xa6     // no message of the library starts with this byte
	appendStreamBuffer = 32 << 10 // bytes
)

// These count the requests in flight. A follower can join only the requests that it has received,
// so the wide window, which is the limit, has room for one in each maxBatchDelay during two syncs of
// a slow disk. The connection's flow control limits their bytes.
const (
	narrowWindow = 3 // beyond it, a reply is due within transportTimeout
	wideWindow   = 64
)

// An appender carries a pipeline's requests to a follower and returns the replies in order. One
// goroutine at a time may send, and another may receive.
type appender interface {
	// send sends a request. It blocks while too many are in flight.
	send(*raft.AppendEntriesRequest) error
	// receive waits for the next reply. It returns nil if there will be no more.
	receive(stop <-chan struct{}) raft.AppendFuture
	// Close ends a blocked send.
	Close() error
}

// A libraryPipeline is the appender for a follower to which no append stream can be opened.
type libraryPipeline struct{ raft.AppendPipeline }

func (p libraryPipeline) send(req *raft.AppendEntriesRequest) error {
	_, err := p.AppendEntries(req, new(raft.AppendEntriesResponse))
	return err
}

func (p libraryPipeline) receive(stop <-chan struct{}) raft.AppendFuture {
	select {
	case f := <-p.Consumer():
		return f
	case <-stop:
		return nil
	}
}

// An appendStream is the leader's end of an append stream.
type appendStream struct {
	net.Conn
	r        *bufio.Reader
	w        *bufio.Writer
	inFlight chan *appendCall
	replied  wait.Signal
	replyDue atomic.Pointer[time.Time] // set by awaitRoom, and cleared by each reply
	closed   chan struct{}
	once     sync.Once
}

// dialAppends opens an append stream to a member.
func (l *streamLayer) dialAppends(to cluster.NodeID, timeout time.Duration) (*appendStream, error) {
	ctx, cancel := context.WithTimeout(context.Background(), timeout)
	defer cancel()
	conn, err := l.dialTracked(ctx, to)
	if err != nil {
		return nil, err
	}
	return newAppendStream(conn), nil
}

func newAppendStream(conn net.Conn) *appendStream {
	s := &appendStream{
		Conn: conn, r: bufio.NewReader(conn), w: bufio.NewWriterSize(conn, appendStreamBuffer),
		inFlight: make(chan *appendCall, wideWindow), replied: wait.NewSignal(), closed: make(chan struct{}),
	}
	_ = s.w.WriteByte(appendStreamMark) // sent with the first request
	return s
}

func (s *appendStream) send(req *raft.AppendEntriesRequest) error {
	if err := s.awaitRoom(); err != nil {
		_ = s.Close()
		return err
	}
	s.inFlight <- &appendCall{req: req, sent: time.Now()}
	_ = s.SetWriteDeadline(time.Now().Add(transportTimeout))
	err := writeAppend(s.w, req)
	if err != nil {
		_ = s.Close()
	}
	return err
}

// awaitRoom waits until the window has room for a request. It also detects a follower that has
// stopped replying, because Raft keeps sending requests while one is unanswered. An idle leader
// fills the wide window slowly, so the timeout begins as soon as the narrow window is exceeded.
func (s *appendStream) awaitRoom() error {
	for len(s.inFlight) >= narrowWindow {
		due := s.replyDue.Load()
		if due == nil {
			deadline := time.Now().Add(transportTimeout)
			due = &deadline
			s.replyDue.Store(due)
		}
		left := time.Until(*due)
		if left <= 0 {
			return os.ErrDeadlineExceeded
		}
		if len(s.inFlight) < wideWindow {
			return nil
		}
		select {
		case <-s.replied:
		case <-time.After(left):
		case <-s.closed:
			return net.ErrClosed
		}
	}
	return nil
}

// receive is interrupted by Close. If the connection breaks while no request is in flight, the
// next send reports that.
func (s *appendStream) receive(<-chan struct{}) raft.AppendFuture {
	resp, err := readReply(s.r)
	var call *appendCall
	select {
	case call = <-s.inFlight:
		call.resp, call.err = resp, err
		s.replyDue.Store(nil)
		s.replied.Notify()
	default:
	}
	if call == nil || err != nil {
		_ = s.Close()
	}
	if call == nil {
		return nil
	}
	return call
}

// Close closes the connection, and releases a sender that waits for room in the window.
func (s *appendStream) Close() error {
	s.once.Do(func() { close(s.closed) })
	return s.Conn.Close()
}

// An appendCall is a request with its outcome. It implements raft.AppendFuture.
type appendCall struct {
	req  *raft.AppendEntriesRequest
	resp raft.AppendEntriesResponse
	sent time.Time
	err  error
}

func (c *appendCall) Error() error                          { return c.err }
func (c *appendCall) Start() time.Time                      { return c.sent }
func (c *appendCall) Request() *raft.AppendEntriesRequest   { return c.req }
func (c *appendCall) Response() *raft.AppendEntriesResponse { return &c.resp }

// An acceptedConn is an incoming Raft connection whose first byte may not have been read.
type acceptedConn struct {
	*trackedConn
	begun bool
}

// Read serves an append stream to its end, in the goroutine that the library has started for the
// connection. It passes on the data of any other connection.
func (c *acceptedConn) Read(p []byte) (int, error) {
	if c.begun || len(p) == 0 {
		return c.trackedConn.Read(p)
	}
	n, err := c.trackedConn.Read(p[:1])
	if c.begun = n > 0; c.begun && p[0] == appendStreamMark {
		return 0, c.layer.serveAppends(c.trackedConn, c.from)
	}
	return n, err
}
