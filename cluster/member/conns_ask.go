package member

import (
	"context"
	"net/netip"
	"slices"
	"sync"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm/registry"
)

// AskConns asks the other front-ends for the client ends of an identity's connections. A node
// that takes the identity over lacks them if it has just restarted, or if the previous node
// could not reach it. found is called, one call at a time, with those that are neither in
// known nor in an earlier call. AskConns returns when all have answered, or within seconds.
func (n *Node) AskConns(ctx context.Context, id cluster.IdentityID, known []netip.AddrPort, found func([]netip.AddrPort)) {
	r, err := n.groups.Registry()
	if err != nil {
		return
	}
	var mu sync.Mutex
	seen := map[netip.AddrPort]bool{}
	repeated := func(c netip.AddrPort) bool {
		was := seen[c]
		seen[c] = true
		return was
	}
	for _, c := range known {
		seen[c] = true
	}
	ctx, cancel := context.WithTimeout(ctx, 3*connsTimeout)
	defer cancel()
	var wg sync.WaitGroup
	defer wg.Wait()
	for _, node := range otherFrontEnds(r, n.cfg.Self) {
		wg.Go(func() {
			a, err := n.ask(ctx, node.PeerAddr, request{Conns: &connsRequest{ID: id}})
			if err != nil {
				return
			}
			conns, _ := unpackConns(a.Conns) // a malformed list counts as empty
			mu.Lock()
			defer mu.Unlock()
			if conns = slices.DeleteFunc(conns, repeated); len(conns) > 0 {
				found(conns)
			}
		})
	}
}

// OnConns registers the function that returns the client ends of the connections that the
// front-end has now. It covers those that are newer than the last SetEpochConns when the next node
// of an identity asks, or is handed the identity. fn must not block.
func (n *Node) OnConns(fn func(cluster.IdentityID) []netip.AddrPort) (cancel func()) {
	return add(&n.sharer.mu, &n.sharer.live, fn)
}

// SetEpochConns records the client addresses of an identity's connections in the epoch in which this
// node has served it, which may have ended. The first MaxConns are sent to the other nodes, so that the
// identity's next node can wake its clients.
func (n *Node) SetEpochConns(i registry.Identity, conns []netip.AddrPort) {
	n.sharer.conns.setOwn(i.ID, i.Epoch, conns)
}

func (cs *connSharer) liveConns(id cluster.IdentityID) []netip.AddrPort {
	if fn := latest(&cs.mu, &cs.live); fn != nil {
		return (*fn)(id)
	}
	return nil
}

// serve takes a list of client ends. A request without an epoch asks for all that this node
// knows instead.
func (cs *connSharer) serve(q connsRequest) (packed []byte) {
	if q.Epoch != 0 {
		cs.conns.receive(q)
		return nil
	}
	l := cs.conns.list(q.ID)
	latest, _ := unpackConns(l.packed) // the table has only valid lists
	previous, _ := unpackConns(l.previous)
	all := slices.Concat(cs.liveConns(q.ID), latest, previous)
	slices.SortFunc(all, netip.AddrPort.Compare)
	return packConns(slices.Compact(all))
}

// handOver sends the current list of an identity to its next node, because this one may have
// stopped by the time that node asks. A failure only delays the newest clients.
func (cs *connSharer) handOver(ctx context.Context, i registry.Identity, to cluster.NodeID) {
	live := cs.liveConns(i.ID)
	addr, known := cs.locator.resolve(to)
	if len(live) == 0 || !known {
		return
	}
	cs.conns.setOwn(i.ID, i.Epoch, live)
	l := cs.conns.list(i.ID)
	ctx, cancel := context.WithTimeout(ctx, connsTimeout)
	defer cancel()
	_, _ = cs.ask(ctx, addr, request{Conns: &connsRequest{ID: i.ID, Epoch: l.epoch, Version: l.version, Packed: l.packed}})
}
