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
	// behind means that the node is still fetching metadata. It gets an address only if no other node can take it.
	behind bool
	// yielded means that the node has given an address away while it could serve it, as far as the leader
	// knows. The node may be stopping or unable to add addresses, or an administrator has moved the address.
	yielded bool
	// failing means that the node keeps crashing, is on probation after a setback, or has been behind within
	// steadyAfter. Failback gives it nothing.
	failing bool
	// hookFails means that its takeover hook is failing.
	hookFails bool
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

// takesOwn reports whether the node is the first choice for the addresses whose home it is.
func (p place) takesOwn() bool { return p.ready && !p.draining && !p.behind }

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
// addresses of its group, always within its pool. Only planEvenOut moves one for the load.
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
		homeFree := home.takesOwn() && home.pool == i.Pool
		leaves := holder.draining || slices.Contains(holder.unusable, i.Addr.Addr())
		switch {
		case homeFree && (lost || leaves && i.Home != i.Node):
			to = i.Home
		case lost, leaves:
			to = load.best(i.Group, placesIn(places, i.Pool), i.Node)
		case failback && homeFree && home.steady && !home.failing && i.Home != i.Node:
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

// planEvenOut returns at most one handoff, which gives a steady node an address that has no home. The handoff
// makes the address's group more even, or else the totals without making the group less even, so the
// process ends. A pool waits while one of its addresses may not be working, because each further move
// could cut off more clients.
func planEvenOut(identities []registry.Identity, places []place) (moves []move) {
	steady, waits := map[cluster.NodeID]bool{}, map[string]bool{}
	takers := map[string][]place{} // by pool
	for _, p := range places {
		steady[p.id] = p.ready && p.steady
		waits[p.pool] = waits[p.pool] || p.hookFails && !p.lost
		if p.steady && !p.yielded && !p.failing {
			takers[p.pool] = append(takers[p.pool], p)
		}
	}
	floating := slices.DeleteFunc(slices.Clone(identities), func(i registry.Identity) bool { return !i.Floating() || i.Retired })
	for _, i := range floating {
		waits[i.Pool] = waits[i.Pool] || !i.Serving
	}
	type scope struct{ pool, group string }
	load, emptiest := newLoad(floating), map[scope]cluster.NodeID{}
	// The gaps between the two nodes, in the group and in total. A move across these would only swap the nodes' counts.
	widest := []int{1, 1}
	for _, i := range floating {
		if i.Home != "" || waits[i.Pool] || !steady[i.Node] {
			continue
		}
		to, known := emptiest[scope{i.Pool, i.Group}]
		if !known {
			to = load.best(i.Group, takers[i.Pool], "")
			emptiest[scope{i.Pool, i.Group}] = to
		}
		inGroup := load.inGroup[groupOf{i.Group, i.Node}] - load.inGroup[groupOf{i.Group, to}]
		gaps := []int{inGroup, load.all[i.Node] - load.all[to]}
		if to != "" && slices.Compare(gaps, widest) > 0 {
			copy(widest, gaps)
			moves = []move{{identity: i, to: to}}
		}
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
// total. Nodes that are behind come last. It returns "" if there is none. places must be sorted,
// so that every leader makes the same choice.
func (l load) best(group string, places []place, not cluster.NodeID) cluster.NodeID {
	var best place
	for _, p := range places {
		if !p.ready || p.draining || p.id == not {
			continue
		}
		in, than := l.inGroup[groupOf{group, p.id}], l.inGroup[groupOf{group, best.id}]
		better := in < than || in == than && l.all[p.id] < l.all[best.id]
		if p.behind != best.behind {
			better = best.behind
		}
		if best.id == "" || better {
			best = p
		}
	}
	return best.id
}
