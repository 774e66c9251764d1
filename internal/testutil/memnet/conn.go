package memnet

import (
	"bytes"
	"io"
	"net"
	"net/netip"
	"os"
	"syscall"
	"time"
)

const (
	bufferBytes       = 1 << 20 // unread bytes at which Write blocks
	initialWindow     = 10      // writes that are sent without any acknowledgement
	retransmitTimeout = 200 * time.Millisecond
)

// A segment is the data of one Write, or the end of the stream if that is nil.
type segment struct {
	data    []byte
	arrives time.Time // zero while it cannot be delivered
}

// A conn is one end of a connection on a LAN, whose mutex guards it.
type conn struct {
	host    *Host
	peer    *conn
	local   netip.AddrPort
	dialed  bool
	latency time.Duration
	sentBy  time.Time // when a slow port has passed on all that this end has sent

	inbound []segment // sent by the peer and not yet read
	unread  int       // bytes in inbound
	window  int       // writes that still arrive although acknowledgements are lost
	stalled bool      // some of what this end sent cannot be delivered
	err     error     // set when this end is closed or reset

	resumes         time.Time // when a program that was frozen reads again
	readBy, writeBy time.Time
	changed         chan struct{} // closed at the next change of this end; nil if nobody waits
}

// reaches reports whether the packets of this end arrive at its peer.
func (c *conn) reaches() bool {
	l := c.host.lan
	return c.host.has(c.local.Addr()) && l.owner(c.peer.local.Addr()) == c.peer.host && l.delivers(c.host, c.peer.host, c.dialed)
}

// orphaned reports whether a host that does not know the connection answers this end.
func (c *conn) orphaned() bool {
	l := c.host.lan
	other := l.owner(c.peer.local.Addr())
	return other != nil && other != c.peer.host && l.delivers(c.host, other, c.dialed) && l.delivers(other, c.host, !c.dialed)
}

// tooLarge reports whether the link to the peer discards data because of its size.
func (c *conn) tooLarge(data []byte) bool {
	return len(data) > SmallPacket && c.host.lan.fault(c.host, c.peer.host) == LoseLarge
}

func (c *conn) send(data []byte) { c.host.whenRunning(func() { c.transmit(data) }) }

func (c *conn) transmit(data []byte) {
	s := segment{data: data}
	acknowledged := c.peer.reaches()
	c.stalled = c.stalled || !c.reaches() || !acknowledged && c.window == 0 || c.tooLarge(data)
	if !c.stalled {
		s.arrives = c.slowDown(time.Now().Add(c.latency+c.host.lan.delay(c.host, c.peer.host)), len(data))
		if !acknowledged {
			c.window--
		}
	}
	if c.peer.err == nil {
		c.peer.inbound, c.peer.unread = append(c.peer.inbound, s), c.peer.unread+len(data)
		c.peer.wake()
	}
	if c.stalled && c.orphaned() {
		c.reset()
	}
}

// retransmit delivers this end's undelivered data if the path works again.
func (c *conn) retransmit() {
	if c.stalled && c.orphaned() {
		c.reset()
	}
	if !c.reaches() || !c.peer.reaches() {
		return
	}
	c.window = initialWindow
	if !c.stalled {
		return
	}
	c.stalled = false
	for i := range c.peer.inbound {
		s := &c.peer.inbound[i]
		if !s.arrives.IsZero() {
			continue
		}
		if c.tooLarge(s.data) {
			c.stalled = true
			break
		}
		s.arrives = time.Now().Add(retransmitTimeout)
	}
	c.peer.wake()
}

// reset ends this end without telling the peer.
func (c *conn) reset() { c.fail(syscall.ECONNRESET) }

func (c *conn) close() {
	if c.err == nil {
		c.send(nil)
	}
	c.fail(net.ErrClosed)
}

func (c *conn) fail(err error) {
	if c.err != nil {
		return
	}
	c.err, c.inbound, c.unread = err, nil, 0
	c.wake()
	c.peer.wake()
	if c.peer.err != nil {
		delete(c.host.lan.conns, c)
		delete(c.host.lan.conns, c.peer)
	}
}

func (c *conn) wake() {
	if c.changed != nil {
		close(c.changed)
		c.changed = nil
	}
}

// await releases the mutex until this end changes, or until the earlier of two times.
// A zero time never comes.
func (c *conn) await(a, b time.Time) {
	if c.changed == nil {
		c.changed = make(chan struct{})
	}
	changed := c.changed
	c.host.lan.mu.Unlock()
	defer c.host.lan.mu.Lock()
	if a.IsZero() || !b.IsZero() && b.Before(a) {
		a = b
	}
	if a.IsZero() {
		<-changed
		return
	}
	t := time.NewTimer(time.Until(a))
	defer t.Stop()
	select {
	case <-changed:
	case <-t.C:
	}
}

func passed(t time.Time) bool { return !t.IsZero() && !time.Now().Before(t) }

func (c *conn) opError(op string, err error) error {
	return &net.OpError{Op: op, Net: "tcp", Source: c.LocalAddr(), Addr: c.RemoteAddr(), Err: err}
}

func (c *conn) Read(p []byte) (int, error) {
	c.host.lan.mu.Lock()
	defer c.host.lan.mu.Unlock()
	for {
		var next time.Time
		if len(c.inbound) > 0 {
			next = c.inbound[0].arrives
		}
		switch {
		case c.err == nil && c.host.frozen != nil:
			c.await(time.Time{}, time.Time{})
		case c.err == nil && time.Now().Before(c.resumes):
			c.await(c.resumes, time.Time{})
		case c.err != nil:
			return 0, c.opError("read", c.err)
		case passed(c.readBy):
			return 0, c.opError("read", os.ErrDeadlineExceeded)
		case !passed(next):
			c.await(next, c.readBy)
		case c.inbound[0].data == nil:
			return 0, io.EOF
		default:
			return c.take(p), nil
		}
	}
}

// take moves bytes of the first inbound segment to p.
func (c *conn) take(p []byte) int {
	if c.unread >= bufferBytes {
		c.peer.wake()
	}
	s := &c.inbound[0]
	n := copy(p, s.data)
	c.unread -= n
	if s.data = s.data[n:]; len(s.data) == 0 {
		c.inbound = c.inbound[1:]
	}
	return n
}

func (c *conn) Write(p []byte) (int, error) {
	l := c.host.lan
	l.mu.Lock()
	defer l.mu.Unlock()
	for c.err == nil && !passed(c.writeBy) && c.peer.unread >= bufferBytes {
		c.await(c.writeBy, time.Time{})
	}
	switch {
	case c.err != nil:
		return 0, c.opError("write", c.err)
	case passed(c.writeBy):
		return 0, c.opError("write", os.ErrDeadlineExceeded)
	case len(p) == 0:
	case c.peer.err != nil && c.reaches() && c.peer.reaches():
		return 0, c.opError("write", syscall.EPIPE)
	case l.lose != nil && l.lose(c.message(p)):
		c.reset()
		c.peer.reset()
	default:
		c.send(bytes.Clone(p))
	}
	return len(p), nil
}

func (c *conn) message(data []byte) Message {
	if c.dialed {
		return Message{Dialer: c.local, Listener: c.peer.local, Data: data}
	}
	return Message{Dialer: c.peer.local, Listener: c.local, Reply: true, Data: data}
}

func (c *conn) Close() error { return c.change(c.close) }

func (c *conn) SetDeadline(t time.Time) error {
	return c.change(func() { c.readBy, c.writeBy = t, t })
}

func (c *conn) SetReadDeadline(t time.Time) error  { return c.change(func() { c.readBy = t }) }
func (c *conn) SetWriteDeadline(t time.Time) error { return c.change(func() { c.writeBy = t }) }

func (c *conn) change(do func()) error {
	c.host.lan.mu.Lock()
	defer c.host.lan.mu.Unlock()
	do()
	c.wake()
	return nil
}

func (c *conn) LocalAddr() net.Addr  { return net.TCPAddrFromAddrPort(c.local) }
func (c *conn) RemoteAddr() net.Addr { return net.TCPAddrFromAddrPort(c.peer.local) }
