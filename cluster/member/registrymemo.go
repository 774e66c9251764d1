package member

import (
	"cmp"
	"slices"
	"sync/atomic"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm"
	"github.com/hawserfs/hawser/cluster/fsm/registry"
)

// A registryMemo keeps a value that depends only on the nodes, stores, volumes and identities. With
// it, a loop of an idle node does no work that grows with the cluster. It is safe for concurrent use.
type registryMemo[T any] struct {
	latest atomic.Pointer[revised[T]]
}

type revised[T any] struct {
	revision fsm.Revision
	value    T
}

// get returns the result of compute, which it calls only after a change. Nobody may modify that result.
func (m *registryMemo[T]) get(r registry.View, compute func() T) T {
	revision := r.Revision()
	if old := m.latest.Load(); old != nil && old.revision.Same(revision) {
		return old.value
	}
	value := compute()
	m.latest.Store(&revised[T]{revision, value})
	return value
}

// A roster has the nodes in the registry, as the loops of this node need them. It is immutable.
type roster struct {
	nodes     []registry.Node           // by name, including the removed ones; those in maintenance are Draining
	members   []cluster.NodeID          // sorted
	addrs     map[cluster.NodeID]string // of the other members
	peerAddrs []string                  // the same addresses, in the order of members
	pools     map[string][]registry.Node
	frontEnds []registry.Node // see otherFrontEnds
	// lastResort has the nodes that are Draining only because they are in maintenance.
	lastResort map[cluster.NodeID]bool
}

// roster returns the current roster.
func (gs *groupSet) roster(r registry.View) *roster {
	return gs.rosterMemo.get(r, func() *roster {
		ro := &roster{nodes: r.Maintenances().Drain(r.Nodes()), addrs: map[cluster.NodeID]string{}, pools: map[string][]registry.Node{}, frontEnds: otherFrontEnds(r, gs.cfg.Self)}
		ro.lastResort = map[cluster.NodeID]bool{}
		for _, m := range r.Maintenances() {
			if node, ok := r.Node(m.Node); ok && !node.Draining {
				ro.lastResort[m.Node] = true
			}
		}
		for _, node := range ro.nodes {
			ro.pools[node.Pool] = append(ro.pools[node.Pool], node)
			if node.State == registry.NodeRemoved {
				continue
			}
			ro.members = append(ro.members, node.ID)
			if node.ID != gs.cfg.Self {
				ro.addrs[node.ID], ro.peerAddrs = node.PeerAddr, append(ro.peerAddrs, node.PeerAddr)
			}
		}
		return ro
	})
}

// lists reports whether a node is or was a member.
func (ro *roster) lists(id cluster.NodeID) bool {
	_, found := slices.BinarySearchFunc(ro.nodes, id, func(n registry.Node, id cluster.NodeID) int { return cmp.Compare(n.ID, id) })
	return found
}
