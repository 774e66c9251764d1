package peer

import (
	"context"
	"net"
	"net/netip"
	"slices"
	"sync"
	"time"
)

// A Network provides an endpoint's connections. Addresses have the form host:port.
type Network interface {
	Listen(addr string) (net.Listener, error)
	Dial(ctx context.Context, addr string) (net.Conn, error)
}

const (
	// lookupWait is how long a dial waits for the lookup of a name that it has reached before.
	lookupWait    = 100 * time.Millisecond
	lookupTimeout = 15 * time.Second
)

// A tcpNetwork is the machine's network. An election needs new connections and must not wait for
// a name server, so while lookups hang or fail, a name leads to where it was last reached.
type tcpNetwork struct {
	dial    func(ctx context.Context, network, addr string) (net.Conn, error)
	lookup  func(ctx context.Context, network, host string) ([]netip.Addr, error)
	reached sync.Map // from name:port to netip.AddrPort
}

func newTCPNetwork() *tcpNetwork {
	return &tcpNetwork{dial: new(net.Dialer).DialContext, lookup: net.DefaultResolver.LookupNetIP}
}

func (*tcpNetwork) Listen(addr string) (net.Listener, error) { return net.Listen("tcp", addr) }

func (n *tcpNetwork) Dial(ctx context.Context, addr string) (net.Conn, error) {
	if _, err := netip.ParseAddrPort(addr); err == nil {
		return n.dial(ctx, "tcp", addr)
	}
	if known, ok := n.reached.Load(addr); ok {
		last := known.(netip.AddrPort)
		if !n.resolves(addr, last) {
			return n.dial(ctx, "tcp", last.String())
		}
	}
	conn, err := n.dial(ctx, "tcp", addr)
	if err != nil {
		return nil, err
	}
	if remote, err := netip.ParseAddrPort(conn.RemoteAddr().String()); err == nil {
		n.reached.Store(addr, remote)
	}
	return conn, nil
}

// resolves reports whether the name in addr is found within lookupWait. The lookup continues after
// that, so that even a slow name server can tell that the name no longer leads to last.
func (n *tcpNetwork) resolves(addr string, last netip.AddrPort) bool {
	host, _, _ := net.SplitHostPort(addr) // addr has been dialed before
	found := make(chan bool, 1)
	go func() {
		ctx, cancel := context.WithTimeout(context.Background(), lookupTimeout)
		defer cancel()
		ips, err := n.lookup(ctx, "ip", host)
		if err == nil && !slices.ContainsFunc(ips, func(ip netip.Addr) bool { return ip.Unmap() == last.Addr() }) {
			n.reached.CompareAndDelete(addr, last)
		}
		found <- err == nil
	}()
	select {
	case ok := <-found:
		return ok
	case <-time.After(lookupWait):
		return false
	}
}
