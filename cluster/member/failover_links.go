package member

import (
	"slices"
	"time"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm/registry"
)

// Floating addresses belong on the front-ends with the best links, which reach every leader and
// the most stores. The leader of group 0 asks an outranked node to hand its addresses off. A handoff
// needs the volumes' leaders and the next node, so it may be impossible. The outranked node then
// lets its serving lease expire, and the leader moves the addresses by force.

// outranks reports whether one of places could take addresses and has better links than id.
func (v *linkView) outranks(places []place, id cluster.NodeID) bool {
	return slices.ContainsFunc(places, func(p place) bool { return p.ready && !p.draining && v.Rank(p.id) > v.Rank(id) })
}

// restrict returns places in which outranked nodes get no addresses and, once the view has
// settled, give up those that they have.
func (v *linkView) restrict(places []place) []place {
	if v.Intact() {
		return places
	}
	restricted := slices.Clone(places)
	best := map[string]int{} // by pool
	for _, p := range places {
		if p.ready && !p.draining {
			best[p.pool] = max(best[p.pool], v.Rank(p.id))
		}
	}
	for i := range restricted {
		if p := &restricted[i]; best[p.pool] > v.Rank(p.id) {
			p.ready, p.steady, p.draining = false, false, p.draining || v.settled
		}
	}
	return restricted
}

// places returns a pool's nodes with the nfs role, by name, as the leader of group 0 last reported
// them.
func (t *table) places(r registry.View, pool string) []place {
	return t.placesOf(r.Maintenances().Drain(nodesIn(r.Nodes(), pool)))
}

// placesOf is places for the given nodes.
func (t *table) placesOf(nodes []registry.Node) (places []place) {
	for _, node := range nodes {
		if node.State != registry.NodeRemoved && node.Roles.Has(registry.RoleNFS) {
			places = append(places, place{
				id: node.ID, pool: node.Pool, ready: t.FrontEnds[node.ID], draining: node.Draining, rdma: t.RDMA[node.ID], clients: t.Clients[node.ID],
				behind: t.Behind[node.ID],
			})
		}
	}
	return places
}

// handoffTimeouts is how many probe timeouts an outranked node has to hand off its addresses.
const handoffTimeouts = 2

// stranded reports whether this node must give up its serving lease, because it is outranked or off
// the clients' network, and has failed to hand off a floating address. Only the heartbeat loop calls it.
func (hc *health) stranded(r registry.View) bool {
	v, t, self := hc.links.view(), hc.view(), hc.cfg.Self
	var outranked, offNetwork bool
	if !v.Intact() || t.Clients[self].Failed() {
		places := preferReached(t.placesOf(hc.groups.roster(r).pools[r.NodePool(self)]))
		outranked = !v.Intact() && v.outranks(places, self)
		offNetwork = slices.ContainsFunc(places, func(p place) bool { return p.id == self && p.offNetwork })
	}
	holds := func(i registry.Identity) bool { return i.Floating() && i.Node == self }
	if !outranked && !offNetwork || !slices.ContainsFunc(r.Identities(), holds) {
		hc.outranked = time.Time{}
		return false
	}
	if hc.outranked.IsZero() && (v.settled || offNetwork) {
		hc.outranked = time.Now()
	}
	return !hc.outranked.IsZero() && time.Since(hc.outranked) >= handoffTimeouts*hc.probeTimeout()
}
