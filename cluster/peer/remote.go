package peer

import (
	"runtime"
	"sync/atomic"
)

// Each connection has one reader and one writer, so large transfers need several to use more cores.
// The number is the dialer's choice alone: every release accepts any number, up to MaxConnections.
const (
	// smallBulkConns is how many connections carry the small calls of ServiceBlob. Background jobs
	// make those calls in an idle cluster too, where each open connection costs its pings.
	smallBulkConns = 2
	// bulkBudget is how many bulk connections a node spreads over all its peers. It keeps the nodes
	// of a large cluster below each other's MaxConnections.
	bulkBudget = 512
)

// defaultBulkConns returns one connection for every four cores, but from 4 to 16.
func defaultBulkConns() int { return min(max(runtime.GOMAXPROCS(0)/4, 4), 16) }

// A remote is a peer's address and the connections to it.
type remote struct {
	small connSlot
	relay connSlot // its calls must overtake bulk data, but last as long as bulk calls
	bulk  []connSlot
	home  []connSlot // its calls can wait for calls on bulk, so they must not take their places

	nextSmall, nextLarge atomic.Uint32 // count the calls on bulk
	nextHome             atomic.Uint32
}

// remoteAt returns the connections to addr.
func (e *Endpoint) remoteAt(addr string) *remote {
	if r, ok := e.peers.Load(addr); ok {
		return r.(*remote)
	}
	fresh := &remote{bulk: make([]connSlot, e.cfg.BulkConns), home: make([]connSlot, e.cfg.BulkConns/2+1)}
	for i := range fresh.bulk {
		fresh.bulk[i].bulk = true
	}
	r, known := e.peers.LoadOrStore(addr, fresh)
	if !known {
		e.peerCount.Add(1)
	}
	return r.(*remote)
}

// slotFor returns the connection for the next call of a service, which sends or expects size bytes.
func (e *Endpoint) slotFor(addr string, s Service, size int) *connSlot {
	r := e.remoteAt(addr)
	switch {
	case s == ServiceRelay:
		return &r.relay
	case s == ServiceHome:
		conns := max(1, bulkBudget/max(1, int(e.peerCount.Load())))
		return r.homeSlot(conns)
	case !s.bulk():
		return &r.small
	}
	next, conns := &r.nextSmall, smallBulkConns
	if size >= windowed {
		next, conns = &r.nextLarge, max(conns, bulkBudget/max(1, int(e.peerCount.Load())))
	}
	return &r.bulk[next.Add(1)%uint32(min(conns, len(r.bulk)))]
}

// homeSlot returns the next of the first conns connections for homes. Calls that wait for a stalled
// bucket can fill that connection, and any other with room then takes its place.
func (r *remote) homeSlot(conns int) *connSlot {
	next := int(r.nextHome.Add(1) % uint32(min(conns, len(r.home))))
	for i := range r.home {
		slot := &r.home[(next+i)%len(r.home)]
		if c := slot.cur.Load(); c == nil || len(c.free) > 0 {
			return slot
		}
	}
	return &r.home[next]
}
