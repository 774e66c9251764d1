package nfs4

import (
	"net"
	"sync"

	"github.com/hawserfs/hawser/internal/testutil/bubble"
)

// listen listens on the loopback, or in memory for a test in a bubble.
func listen() (net.Listener, error) {
	if !bubble.Active() {
		return net.Listen("tcp", "127.0.0.1:0")
	}
	return &pipeListener{conns: make(chan net.Conn), closed: make(chan struct{})}, nil
}

// connect connects to a listener made by listen. With port 0, from gets a free one.
func connect(ln net.Listener, from net.TCPAddr) (net.Conn, error) {
	if l, ok := ln.(*pipeListener); ok {
		return l.dial(&from)
	}
	d := net.Dialer{LocalAddr: &from}
	nc, err := d.Dial("tcp", ln.Addr().String())
	if err != nil {
		return nil, err
	}
	// Free the port at close: tests reuse it, or connect a thousand times.
	_ = nc.(*net.TCPConn).SetLinger(0)
	return nc, nil
}

// A pipeListener accepts in-memory connections that have TCP addresses.
type pipeListener struct {
	conns    chan net.Conn
	closed   chan struct{}
	once     sync.Once
	lastPort int
}

func (l *pipeListener) dial(from *net.TCPAddr) (net.Conn, error) {
	if from.Port == 0 {
		l.lastPort++
		from.Port = l.lastPort
	}
	client, server := net.Pipe()
	select {
	case l.conns <- pipeConn{server, l.Addr(), from}:
		return pipeConn{client, from, l.Addr()}, nil
	case <-l.closed:
		return nil, net.ErrClosed
	}
}

func (l *pipeListener) Accept() (net.Conn, error) {
	select {
	case c := <-l.conns:
		return c, nil
	case <-l.closed:
		return nil, net.ErrClosed
	}
}

func (l *pipeListener) Close() error {
	l.once.Do(func() { close(l.closed) })
	return nil
}

func (l *pipeListener) Addr() net.Addr { return &net.TCPAddr{IP: net.IPv4(127, 0, 0, 1), Port: 2049} }

type pipeConn struct {
	net.Conn
	local, remote net.Addr
}

func (c pipeConn) LocalAddr() net.Addr  { return c.local }
func (c pipeConn) RemoteAddr() net.Addr { return c.remote }
