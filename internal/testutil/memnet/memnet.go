// Package memnet is an in-memory network for tests. Unlike sockets, its connections
// let the virtual clock of testing/synctest advance while goroutines wait on them.
//
// A Network only connects. A LAN also has hosts, floating addresses, latency and faults.
package memnet

import (
	"bytes"
	"context"
	"net"
	"net/netip"
	"sync"
	"syscall"
)

// A Network connects its listeners and dialers. The zero value is ready to use.
type Network struct {
	mu        sync.Mutex
	listeners map[string]*listener
	ports     uint16 // assigned so far
}

const firstPort = 32768

// Listen listens on IP:PORT. Port 0 selects an unused port.
func (n *Network) Listen(addr string) (net.Listener, error) {
	at, err := netip.ParseAddrPort(addr)
	if err != nil {
		return nil, err
	}
	n.mu.Lock()
	defer n.mu.Unlock()
	if at.Port() == 0 {
		at = netip.AddrPortFrom(at.Addr(), firstPort+n.ports)
		n.ports++
	}
	if old := n.listeners[at.String()]; old != nil && old.ctx.Err() == nil {
		return nil, syscall.EADDRINUSE
	}
	l := newListener(at)
	if n.listeners == nil {
		n.listeners = map[string]*listener{}
	}
	n.listeners[at.String()] = l
	return l, nil
}

// Dial connects to the listener on addr. It returns ECONNREFUSED if there is none.
func (n *Network) Dial(ctx context.Context, addr string) (net.Conn, error) {
	n.mu.Lock()
	l := n.listeners[addr]
	n.mu.Unlock()
	if l == nil {
		return nil, syscall.ECONNREFUSED
	}
	client, a := net.Pipe()
	server, b := net.Pipe()
	if err := l.offer(ctx, server); err != nil {
		return nil, err
	}
	relay(a, b)
	relay(b, a)
	return client, nil
}

// relay copies from src to dst through a bounded queue, which stands in for socket
// buffers, and closes dst after src ends.
func relay(dst, src net.Conn) {
	queue := make(chan []byte, 256)
	go func() {
		defer close(queue)
		for buf := make([]byte, 16<<10); ; {
			n, err := src.Read(buf)
			if err != nil {
				return
			}
			queue <- bytes.Clone(buf[:n])
		}
	}()
	go func() {
		defer dst.Close()
		for data := range queue {
			_, _ = dst.Write(data) // if dst is closed, the opposite relay closes src
		}
	}()
}

type listener struct {
	addr   net.Addr
	conns  chan net.Conn
	ctx    context.Context
	cancel context.CancelFunc
}

func newListener(at netip.AddrPort) *listener {
	l := &listener{addr: net.TCPAddrFromAddrPort(at), conns: make(chan net.Conn)}
	l.ctx, l.cancel = context.WithCancel(context.Background())
	return l
}

// offer waits until Accept returns c.
func (l *listener) offer(ctx context.Context, c net.Conn) error {
	select {
	case l.conns <- c:
		return nil
	case <-l.ctx.Done():
		return syscall.ECONNREFUSED
	case <-ctx.Done():
		return ctx.Err()
	}
}

func (l *listener) Accept() (net.Conn, error) {
	select {
	case c := <-l.conns:
		return c, nil
	case <-l.ctx.Done():
		return nil, net.ErrClosed
	}
}

func (l *listener) Close() error {
	l.cancel()
	return nil
}

func (l *listener) Addr() net.Addr { return l.addr }
