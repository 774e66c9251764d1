package nfsd

import (
	"context"
	"net"
	"net/netip"
	"sync"
	"time"

	"github.com/hawserfs/hawser/nfsd/oncrpc"
	"github.com/hawserfs/hawser/nfsd/xdr"
)

// routes selects the programs for a connection by its local address. Only a floating address's
// own programs know its client ids and sessions. If those of another address answered, the
// client would conclude that its state was lost.
type routes struct {
	byConn sync.Map                        // *oncrpc.Conn -> *service; read without mu
	hold   func(net.Conn) (release func()) // Config.Hold

	mu       sync.Mutex
	own      *service                // serves all addresses except the floating ones
	floating map[netip.Addr]*service // a nil value refuses the address
	arrivals map[netip.Addr]arrival  // the latest at each local address
}

// An arrival is the first call of a TCP connection.
type arrival struct {
	client netip.Addr
	at     time.Time
}

// A service holds the handlers and connections of an address.
type service struct {
	handlers []oncrpc.Handler // in the order of Config.Programs
	conns    map[*oncrpc.Conn]struct{}
	ln       net.Listener // nil: Config.Listen covers the address

	stopRDMA  context.CancelFunc // ends watchRDMAAddress and the address's own RDMA listeners; may be nil
	rdmaFault error              // set by watchRDMAAddress
	leaving   bool               // set by Server.RefuseRDMA
}

func newService(handlers []oncrpc.Handler) *service {
	return &service{handlers: handlers, conns: map[*oncrpc.Conn]struct{}{}}
}

func (r *routes) init(own []oncrpc.Handler) {
	r.own, r.floating = newService(own), map[netip.Addr]*service{}
	r.arrivals = map[netip.Addr]arrival{}
}

// nameAt returns the server's name, or "" if the local address is refused.
func (r *routes) nameAt(local net.Addr, name string) string {
	r.mu.Lock()
	defer r.mu.Unlock()
	if x, floating := r.floating[addrPort(local).Addr()]; floating && x == nil {
		return ""
	}
	return name
}

// A router passes each call of one program to the handler in its connection's service.
type router struct {
	routes *routes
	i      int
}

// ServeRPC dispatches a call, or closes the connection if its address is refused.
func (h *router) ServeRPC(call *oncrpc.Call, reply *xdr.Encoder) oncrpc.AcceptStat {
	v, ok := h.routes.byConn.Load(call.Conn)
	if !ok {
		// This is the connection's first call, or a late call on a closed connection.
		x := h.routes.join(call.Conn)
		if x == nil {
			call.Conn.Close() // the reply is not sent
			return oncrpc.SystemErr
		}
		return x.handlers[h.i].ServeRPC(call, reply)
	}
	return v.(*service).handlers[h.i].ServeRPC(call, reply)
}

// accepted disables lingering on a connection to a floating address, so that the kernel keeps no
// state after the connection is closed or the process exits.
//
// A normal close keeps the socket until the client acknowledges it, but by then the client may
// be talking to another node. If the address came back, the leftover socket would answer the
// client's segments with ACKs instead of a reset. The client would stall for seconds, and no
// tickle ACK would wake it.
func (r *routes) accepted(nc net.Conn) (closed func()) {
	t, ok := nc.(*net.TCPConn)
	if !ok {
		return nil
	}
	r.mu.Lock()
	_, floating := r.floating[addrPort(nc.LocalAddr()).Addr()]
	r.mu.Unlock()
	if !floating {
		return nil
	}
	_ = t.SetLinger(0)
	if r.hold == nil {
		return nil
	}
	return r.hold(t)
}

// join adds a connection to its service and returns the service, or nil if the connection is to
// a refused floating address.
func (r *routes) join(c *oncrpc.Conn) *service {
	r.mu.Lock()
	defer r.mu.Unlock()
	x, floating := r.floating[addrPort(c.LocalAddr()).Addr()]
	if !floating {
		x = r.own
	}
	if x == nil {
		return nil
	}
	if _, there := x.conns[c]; there {
		return x
	}
	x.conns[c] = struct{}{}
	if !c.Datagram() && !c.RDMA() {
		r.arrivals[addrPort(c.LocalAddr()).Addr()] = arrival{addrPort(c.RemoteAddr()).Addr(), time.Now()}
	}
	r.byConn.Store(c, x)
	c.OnClose(func() { r.leave(c, x) })
	return x
}

func (r *routes) leave(c *oncrpc.Conn, x *service) {
	r.mu.Lock()
	defer r.mu.Unlock()
	delete(x.conns, c)
	r.byConn.CompareAndDelete(c, x)
}

// set assigns a floating address to x, or refuses it if x is nil, and returns the previous
// service.
func (r *routes) set(addr netip.Addr, x *service) (old *service) {
	r.mu.Lock()
	defer r.mu.Unlock()
	old = r.floating[addr]
	r.floating[addr] = x
	return old
}

// drop closes the connections of a service that has been removed from r.
func (r *routes) drop(x *service) {
	r.mu.Lock()
	conns := make([]*oncrpc.Conn, 0, len(x.conns))
	for c := range x.conns {
		conns = append(conns, c)
		r.byConn.CompareAndDelete(c, x)
	}
	r.mu.Unlock()
	for _, c := range conns {
		c.Close()
	}
}

// addrPort converts a TCP or UDP address, dropping its zone and IPv4 mapping.
func addrPort(a net.Addr) netip.AddrPort {
	t, ok := a.(interface{ AddrPort() netip.AddrPort })
	if !ok {
		return netip.AddrPort{}
	}
	p := t.AddrPort()
	return netip.AddrPortFrom(p.Addr().Unmap().WithZone(""), p.Port())
}
