package memnet

import (
	"cmp"
	"context"
	"math"
	"net"
	"net/netip"
	"syscall"
	"time"

	"github.com/hawserfs/hawser/internal/wait"
)

// A Host is a machine on a LAN, from one boot until its program or its power ends.
type Host struct {
	lan  *LAN
	addr netip.Addr

	floating  map[netip.Prefix]time.Time // expiry times
	listeners map[uint16]*listener       // by port
	killed    bool
	off       bool
	frozen    *freeze // nil while the program runs
	speed     Speed
	queues    [2]time.Time // when its port has sent and received all that waits there
}

// Boot adds a host with a static address. It replaces an earlier one with that address,
// which must have been killed or powered off.
func (l *LAN) Boot(addr netip.Addr) *Host {
	l.mu.Lock()
	defer l.mu.Unlock()
	h := &Host{lan: l, addr: addr, floating: map[netip.Prefix]time.Time{}, listeners: map[uint16]*listener{}}
	l.arp[addr] = h
	l.retransmit()
	return h
}

// Kill ends the host's program: its floating addresses vanish, its connections close
// and its ports refuse. The program can no longer use the network.
func (h *Host) Kill() { h.end(false) }

// PowerOff is like Kill, but the other hosts get no answer of any kind.
func (h *Host) PowerOff() { h.end(true) }

// Silence is the part of PowerOff that the other hosts notice. PowerOff must follow. Unlike
// that, it wakes no goroutine, so it may be called from outside of a synctest bubble.
func (h *Host) Silence() {
	h.lan.mu.Lock()
	defer h.lan.mu.Unlock()
	h.killed, h.off = true, true
	clear(h.floating)
}

func (h *Host) end(off bool) {
	h.lan.mu.Lock()
	defer h.lan.mu.Unlock()
	h.killed, h.off = true, h.off || off
	clear(h.floating)
	h.thaw()
	clear(h.listeners)
	for c := range h.lan.conns {
		if c.host == h {
			c.close()
		}
	}
}

func (h *Host) has(addr netip.Addr) bool {
	if addr == h.addr {
		return !h.off
	}
	for p, until := range h.floating {
		if p.Addr() == addr && time.Now().Before(until) {
			return true
		}
	}
	return false
}

// Addresses returns the host's addresses with their remaining lifetimes. The static
// one is in a /24 and has the largest Duration.
func (h *Host) Addresses() map[netip.Prefix]time.Duration {
	h.lan.mu.Lock()
	defer h.lan.mu.Unlock()
	all := map[netip.Prefix]time.Duration{netip.PrefixFrom(h.addr, 24): math.MaxInt64}
	for p, until := range h.floating {
		if left := time.Until(until); left > 0 {
			all[p] = left
		}
	}
	return all
}

// AddAddress adds or renews a floating address. Packets arrive only after Announce.
func (h *Host) AddAddress(p netip.Prefix, lifetime time.Duration) {
	h.lan.mu.Lock()
	defer h.lan.mu.Unlock()
	if !h.killed && h.frozen == nil {
		h.floating[p] = time.Now().Add(lifetime)
	}
}

// RemoveAddress removes a floating address. Its connections fall silent.
func (h *Host) RemoveAddress(p netip.Prefix) {
	h.lan.mu.Lock()
	defer h.lan.mu.Unlock()
	h.whenRunning(func() { delete(h.floating, p) })
}

// Announce directs the packets for one of the host's addresses to it, like a gratuitous ARP.
func (h *Host) Announce(addr netip.Addr) {
	h.lan.mu.Lock()
	defer h.lan.mu.Unlock()
	late := h.frozen != nil // a real program would have checked again that the address is its own
	h.whenRunning(func() {
		if h.has(addr) && (!late || h.lan.owner(addr) == nil) {
			h.lan.arp[addr] = h
			h.lan.retransmit()
		}
	})
}

// Tickle makes the client at remote send a segment to local. That resets its connection if local is
// now the address of another host than the one that accepted it.
func (h *Host) Tickle(local, remote netip.AddrPort) {
	h.lan.mu.Lock()
	defer h.lan.mu.Unlock()
	h.whenRunning(func() {
		for c := range h.lan.conns {
			if c.local == remote && c.peer.local == local && h.lan.delivers(h, c.host, !c.dialed) && c.orphaned() {
				c.reset()
			}
		}
	})
}

// Listen listens on a port of all the host's addresses, whichever one addr names.
func (h *Host) Listen(addr string) (net.Listener, error) {
	at, err := netip.ParseAddrPort(addr)
	if err != nil {
		return nil, err
	}
	h.lan.mu.Lock()
	defer h.lan.mu.Unlock()
	if h.killed {
		return nil, syscall.ENETDOWN
	}
	if old := h.listeners[at.Port()]; old != nil && old.ctx.Err() == nil {
		return nil, syscall.EADDRINUSE
	}
	h.listeners[at.Port()] = newListener(at)
	return h.listeners[at.Port()], nil
}

// synInterval is the time after which an unanswered attempt to connect is repeated.
const synInterval = time.Second

// Dial connects to IP:PORT. It waits for as long as nothing answers there.
func (h *Host) Dial(ctx context.Context, addr string) (net.Conn, error) {
	return h.DialFrom(ctx, 0, addr)
}

// DialFrom is like Dial, with the given source port. A port of 0 selects an unused one.
func (h *Host) DialFrom(ctx context.Context, port uint16, addr string) (net.Conn, error) {
	to, err := netip.ParseAddrPort(addr)
	if err != nil {
		return nil, err
	}
	for pause := time.Millisecond; wait.Sleep(ctx, pause); pause = synInterval {
		h.awaitThaw(ctx)
		if !wait.Sleep(ctx, h.handshakeDelay(to.Addr())) {
			break
		}
		c, ln, err := h.connect(port, to)
		if c != nil {
			if err = ln.offer(ctx, c.peer); err == nil {
				return c, nil
			}
			_, _ = c.Close(), c.peer.Close()
		}
		if err != nil {
			return nil, &net.OpError{Op: "dial", Net: "tcp", Addr: net.TCPAddrFromAddrPort(to), Err: err}
		}
	}
	return nil, &net.OpError{Op: "dial", Net: "tcp", Addr: net.TCPAddrFromAddrPort(to), Err: ctx.Err()}
}

// handshakeDelay returns the time that slow links add to an attempt to connect.
func (h *Host) handshakeDelay(to netip.Addr) time.Duration {
	l := h.lan
	l.mu.Lock()
	defer l.mu.Unlock()
	server := l.owner(to)
	if server == nil {
		return 0
	}
	return l.delay(h, server) + l.delay(server, h)
}

// connect makes one attempt to connect. All results are nil if it gets no answer.
func (h *Host) connect(port uint16, to netip.AddrPort) (*conn, *listener, error) {
	l := h.lan
	l.mu.Lock()
	defer l.mu.Unlock()
	if h.killed {
		return nil, nil, syscall.ENETDOWN
	}
	server := l.owner(to.Addr())
	if server == nil || !l.delivers(h, server, true) || !l.delivers(server, h, false) || l.filters(h.addr, to) {
		return nil, nil, nil
	}
	ln := server.listeners[to.Port()]
	if ln == nil || l.fault(h, server) == Refuse {
		return nil, nil, syscall.ECONNREFUSED
	}
	l.ports = (l.ports + 1) % firstPort
	latency := l.latency()
	a := &conn{host: h, local: netip.AddrPortFrom(h.addr, cmp.Or(port, firstPort+l.ports)), latency: latency, window: initialWindow, dialed: true}
	b := &conn{host: server, local: to, latency: latency, window: initialWindow}
	a.peer, b.peer = b, a
	l.conns[a], l.conns[b] = struct{}{}, struct{}{}
	return a, ln, nil
}
