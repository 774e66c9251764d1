package member

import (
	"slices"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm/registry"
	"github.com/hawserfs/hawser/internal/problem"
)

// A client that mounted over RDMA cannot fall back to TCP, so it waits while its address is on a
// node without RDMA. Any address can have such clients. Within a pool, addresses therefore go only
// to nodes that serve RDMA while there is one, and to the others as a last resort, which keeps the
// TCP clients working.

// An RDMAState says whether a node serves NFS over RDMA. It is empty if the node is not configured to.
type RDMAState string

// The states of a node that is configured for RDMA.
const (
	RDMAServing RDMAState = "serving"
	RDMAFailing RDMAState = "failing"
)

// RDMA returns a node's state, as last reported to the leader of group 0.
func (n *Node) RDMA(id cluster.NodeID) RDMAState { return n.health.view().RDMA[id] }

// rdmaStates returns table.RDMA. A node that has been silent since this one became the leader keeps
// its state from the previous view, so that its stranded clients are still reported.
// The caller holds mu.
func (ld *leadership) rdmaStates(nodes []registry.Node) map[cluster.NodeID]RDMAState {
	states, previous := map[cluster.NodeID]RDMAState{}, ld.view().RDMA
	for _, node := range nodes {
		state := previous[node.ID]
		if w := ld.watcher.nodes[node.ID]; w != nil && w.seen {
			state = w.beat.RDMA
		}
		if state != "" && node.State != registry.NodeRemoved {
			states[node.ID] = state
		}
	}
	return states
}

// takesRDMA reports whether the node can be given an address and its RDMA clients.
func (p place) takesRDMA() bool { return p.ready && !p.draining && p.rdma == RDMAServing }

// preferRDMA returns places in which a node without RDMA gets no addresses if its pool has a better
// one. A node whose RDMA is failing also gives up its addresses, but only if a better one is steady:
// when a whole fabric returns, the first node to notice must not collect them all.
func preferRDMA(places []place) []place {
	ready, steady := map[string]bool{}, map[string]bool{} // by pool
	for _, p := range places {
		if p.takesRDMA() {
			ready[p.pool], steady[p.pool] = true, steady[p.pool] || p.steady
		}
	}
	preferred := slices.Clone(places)
	for i := range preferred {
		if p := &preferred[i]; p.rdma != RDMAServing && ready[p.pool] {
			p.ready, p.steady, p.draining = false, false, p.draining || p.rdma == RDMAFailing && steady[p.pool]
		}
	}
	return preferred
}

// rdma reports the other nodes whose RDMA is failing, and the addresses that RDMA clients cannot use.
func (d *diagnosis) rdma() {
	configured := map[string]bool{} // by pool
	for _, node := range d.r.Nodes() {
		state := d.t.RDMA[node.ID]
		configured[node.Pool] = configured[node.Pool] || state != ""
		if state == RDMAFailing && d.t.FrontEnds[node.ID] && node.ID != d.s.Self { // that node reports the cause
			d.Add(problem.RDMAUnavailable, string(node.ID), "node %s cannot serve NFS over RDMA: run `hawser health` there for the cause", node.ID)
		}
	}
	for _, i := range d.r.Identities() {
		if !i.Floating() || i.Retired || !configured[i.Pool] || !d.t.FrontEnds[i.Node] {
			continue
		}
		switch addr := i.Addr.String(); d.t.RDMA[i.Node] {
		case RDMAFailing:
			d.Add(problem.AddressWithoutRDMA, addr, "any RDMA clients of address %s wait: its node %s cannot serve them", addr, i.Node)
		case "":
			d.Add(problem.AddressWithoutRDMA, addr, "any RDMA clients of address %s wait: its node %s lacks listen.rdma, which other nodes of its pool have", addr, i.Node)
		}
	}
}
