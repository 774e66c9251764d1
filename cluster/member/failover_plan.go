package member

import (
	"cmp"
	"net/netip"
	"slices"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm/registry"
	"github.com/hawserfs/hawser/internal/clientnet"
)

// A place describes a node as a candidate for floating addresses.
type place struct {
	id   cluster.NodeID
	pool string
	// ready means that the node has a front-end and sent a recent heartbeat, so it may be given
	// an address.
	ready bool
	// lost means that the node or its front-end has been unresponsive for so long that its
	// addresses may be reassigned by force. A node that is neither ready nor lost keeps what it
	// has.
	lost bool
	// steady means that the node has been ready long enough for its addresses to fail back to
	// it.
	steady bool
	// draining means that the node must give up its addresses.
	draining bool
	// lastResort means that it is draining only for its maintenance, and so takes an address that
	// no other node can serve.
	lastResort bool
	rdma       RDMAState
	clients    clientnet.Report
	// offNetwork means that it is draining because clients cannot reach it.
	offNetwork bool
	// unusable lists the addresses that it must give up because they fail on it.
	unusable []netip.Addr
}

// placesIn returns the places of a pool.
func placesIn(places []place, pool string) []place {
	return slices.DeleteFunc(slices.Clone(places), func(p place) bool { return p.pool != pool })
}

// admitLastResorts returns places in which a maintenance excludes no node.
func admitLastResorts(places []place) []place {
	admitted := slices.Clone(places)
	for i, p := range places {
		admitted[i].draining = p.draining && !p.lastResort
	}
	return admitted
}

// A move gives a floating address to another node.
type move struct {
	// identity is the record from which the move was planned, so that the move fails if the
	// identity has changed hands since.
	identity registry.Identity
	to       cluster.NodeID
	// force means that the current node is lost, and is not asked.
	force bool
}

// planIdentities returns the floating addresses that must move. An address on a working node
// stays, unless that node is draining or failback returns the address to its home. An address
// that is unserved or on a lost node goes to its home, or else to the node with the fewest
// addresses of its group, always within its pool. Nothing moves merely to even out the load.
func planIdentities(identities []registry.Identity, places []place, failback bool) []move {
	places = slices.SortedFunc(slices.Values(places), func(a, b place) int { return cmp.Compare(a.id, b.id) })
	at := map[cluster.NodeID]place{}
	for _, p := range places {
		at[p.id] = p
	}
	load := newLoad(identities)
	var moves []move
	for _, i := range identities {
		if !i.Floating() || i.Retired {
			continue
		}
		holder, known := at[i.Node]
		lost := !known || holder.lost // unserved, or its node no longer exists
		home, to := at[i.Home], cluster.NodeID("")
		homeFree := home.ready && !home.draining && home.pool == i.Pool
		leaves := holder.draining || slices.Contains(holder.unusable, i.Addr.Addr())
		switch {
		case homeFree && (lost || leaves && i.Home != i.Node):
			to = i.Home
		case lost, leaves:
			to = load.best(i.Group, placesIn(places, i.Pool), i.Node)
		case failback && homeFree && home.steady && i.Home != i.Node:
			to = i.Home
		}
		if to == "" && lost {
			to = load.best(i.Group, admitLastResorts(placesIn(places, i.Pool)), i.Node)
		}
		if to == "" {
			continue
		}
		moves = append(moves, move{identity: i, to: to, force: lost})
		load.move(i.Group, i.Node, to)
	}
	return moves
}

// load counts the addresses of each node.
type load struct {
	inGroup map[groupOf]int
	all     map[cluster.NodeID]int
}

type groupOf struct {
	group string
	node  cluster.NodeID
}

func newLoad(identities []registry.Identity) load {
	l := load{inGroup: map[groupOf]int{}, all: map[cluster.NodeID]int{}}
	for _, i := range identities {
		if i.Floating() && !i.Retired && i.Node != "" {
			l.move(i.Group, "", i.Node)
		}
	}
	return l
}

func (l load) move(group string, from, to cluster.NodeID) {
	if from != "" {
		l.inGroup[groupOf{group, from}]--
		l.all[from]--
	}
	l.inGroup[groupOf{group, to}]++
	l.all[to]++
}

// best returns the eligible node with the fewest addresses of the group, and then the fewest in
// total. It returns "" if there is none. places must be sorted, so that every leader makes the
// same choice.
func (l load) best(group string, places []place, not cluster.NodeID) cluster.NodeID {
	best := cluster.NodeID("")
	for _, p := range places {
		if !p.ready || p.draining || p.id == not {
			continue
		}
		in, than := l.inGroup[groupOf{group, p.id}], l.inGroup[groupOf{group, best}]
		if best == "" || in < than || in == than && l.all[p.id] < l.all[best] {
			best = p.id
		}
	}
	return best
}
