package memnet

import (
	"math/rand/v2"
	"net/netip"
	"slices"
	"sync"
	"time"
)

// A Fault is how the link from one host to another is broken.
type Fault uint8

// The faults of a directed link.
const (
	// Working is a link without a fault.
	Working Fault = iota
	// Refuse resets the connections that the first host opens to the second, like a
	// firewall that rejects a port. Connections in the other direction work.
	Refuse
	// Drop is like Refuse, but discards the packets without an answer.
	Drop
	// Lose discards every packet from the first host to the second. No connection opens
	// in either direction. On open ones, the second host's data arrives until its
	// congestion window is full, so requests execute and their replies are lost.
	Lose
	// LoseLarge discards the packets from the first host to the second that exceed SmallPacket,
	// like a switch that has lost its setting for jumbo frames. Connections open, and each
	// works until its first larger write.
	LoseLarge
	// Slow delays each packet from the first host to the second by a random time of up to
	// MaxDelay. A connection keeps its order, but overtakes others.
	Slow
)

const (
	// SmallPacket is the most data that a write may have to pass a link with LoseLarge.
	SmallPacket = 1460
	// MaxDelay is the longest delay of a Slow link.
	MaxDelay = 4 * time.Second
)

// String returns the fault's name in lower case.
func (f Fault) String() string {
	return [...]string{"working", "refuse", "drop", "lose", "lose-large", "slow"}[f]
}

// A Message is the data of one Write.
type Message struct {
	Dialer, Listener netip.AddrPort // together they identify the connection
	Reply            bool           // the listener's side sends it
	Data             []byte
}

// A LAN is a network of hosts whose links can break. Its connections behave like TCP:
// they have latency, keep undelivered data until the path works again, and are reset
// when they reach a host that does not know them. It is safe for concurrent use.
type LAN struct {
	mu     sync.Mutex // guards the hosts and connections too
	rng    *rand.Rand
	arp    map[netip.Addr]*Host // where packets for an address go
	faults map[[2]netip.Addr]Fault
	drops  map[netip.AddrPort]func(from netip.Addr) bool // see Filter
	conns  map[*conn]struct{}                            // the ends of connections of which one end is open
	lose   func(Message) bool
	ports  uint16 // assigned so far
}

// NewLAN returns a network without hosts. The seed determines the latencies.
func NewLAN(seed uint64) *LAN {
	return &LAN{
		rng: rand.New(rand.NewPCG(seed, 0)), arp: map[netip.Addr]*Host{},
		faults: map[[2]netip.Addr]Fault{}, conns: map[*conn]struct{}{}, drops: map[netip.AddrPort]func(netip.Addr) bool{},
	}
}

// SetLink sets the state of the link between the hosts with two static addresses.
func (l *LAN) SetLink(from, to netip.Addr, f Fault) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.faults[[2]netip.Addr{from, to}] = f
	for c := range l.conns {
		if f == Refuse && c.dialed && c.host.addr == from && c.peer.host.addr == to {
			c.reset()
			c.peer.reset()
		}
	}
	l.retransmit()
}

// Filter makes the host with a static address drop new connections to a port of any of its addresses, like a
// stateful firewall. drops selects them by their source, and must not use the LAN. If it is nil, the port is open again.
func (l *LAN) Filter(host netip.Addr, port uint16, drops func(from netip.Addr) bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.drops[netip.AddrPortFrom(host, port)] = drops
}

// Filters reports whether a filter would drop a new connection.
func (l *LAN) Filters(from netip.Addr, to netip.AddrPort) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.filters(from, to)
}

func (l *LAN) filters(from netip.Addr, to netip.AddrPort) bool {
	server := l.owner(to.Addr())
	if server == nil {
		return false
	}
	drops := l.drops[netip.AddrPortFrom(server.addr, to.Port())]
	return drops != nil && drops(from)
}

// Link returns the state of a link.
func (l *LAN) Link(from, to netip.Addr) Fault {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.faults[[2]netip.Addr{from, to}]
}

// CutOffFrom returns the hosts that cannot talk to a host: a link between them is broken, or
// one of them is frozen.
func (l *LAN) CutOffFrom(host netip.Addr) (others []netip.Addr) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for ends, f := range l.faults {
		if i := slices.Index(ends[:], host); i >= 0 && f != Working {
			others = append(others, ends[1-i])
		}
	}
	self := l.arp[host]
	for addr, other := range l.arp {
		if self != nil && addr == other.addr && other != self && (self.frozen != nil || other.frozen != nil) {
			others = append(others, addr)
		}
	}
	return others
}

// LoseMessages calls lose for every message. If it returns true, the message is lost and its
// connection is reset. The calls are serialized and must not use the LAN. A nil lose removes the
// hook.
func (l *LAN) LoseMessages(lose func(Message) bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.lose = lose
}

// Owner returns the static address of the host that answers at addr, if one does.
func (l *LAN) Owner(addr netip.Addr) (netip.Addr, bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if h := l.owner(addr); h != nil {
		return h.addr, true
	}
	return netip.Addr{}, false
}

func (l *LAN) owner(addr netip.Addr) *Host {
	if h := l.arp[addr]; h != nil && h.has(addr) {
		return h
	}
	return nil
}

// delivers reports whether a packet gets from one host to another. fromDialer says
// that the sender opened the connection.
func (l *LAN) delivers(from, to *Host, fromDialer bool) bool {
	f := l.fault(from, to)
	return f != Lose && (f != Drop || !fromDialer)
}

func (l *LAN) fault(from, to *Host) Fault { return l.faults[[2]netip.Addr{from.addr, to.addr}] }

// delay returns the time that a slow link adds to a packet. Each halving of MaxDelay is as likely
// as the next, so that some requests meet their timeouts and others miss them by far.
func (l *LAN) delay(from, to *Host) time.Duration {
	if l.fault(from, to) != Slow {
		return 0
	}
	most := MaxDelay >> l.rng.IntN(8)
	return (most/2 + time.Duration(l.rng.Int64N(int64(most/2)))).Truncate(time.Millisecond)
}

// retransmit lets every connection react to a change of the network.
func (l *LAN) retransmit() {
	for c := range l.conns {
		c.retransmit()
	}
}

// latency returns the one-way delay of a new connection. It has few distinct values,
// because each instant at which something happens costs a round of the scheduler.
func (l *LAN) latency() time.Duration {
	return time.Duration(1+l.rng.IntN(4)) * 250 * time.Microsecond
}
