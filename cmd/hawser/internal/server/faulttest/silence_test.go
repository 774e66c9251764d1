package faulttest

import (
	"context"
	"slices"
	"time"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/member"
	"github.com/hawserfs/hawser/internal/testutil/memnet"
)

const renewerRole = "lease renewer"

// startRenewer starts a client that only renews its client lease. A node needs no other node for that
// request, so nothing but the end of its serving lease keeps it from replying.
func (w *workload) startRenewer(node *machine) {
	m := w.newSpecialist(renewerRole, node.addr, node)
	w.run(m, func(ctx context.Context) {
		for m.insist(ctx, "SEQUENCE", func(ctx context.Context) error { return calls4{m.nfs}.renew(ctx) }) {
			m.pause(ctx, 500*time.Millisecond)
		}
	})
}

// checkSilence checks that a node which cannot reach a quorum has stopped answering by the time that the
// others may take over its clients. It would otherwise confirm locks and delegations that are gone.
// The faults have been the same since the given time.
func (c *testCluster) checkSilence(since time.Time) {
	c.t.Helper()
	for _, m := range c.load.specialists {
		if m.role != renewerRole {
			continue
		}
		late := m.progress().answered.Sub(since)
		if late > m.node.conf.Health.TakeoverAfter && m.node.node != nil && !c.mayReachQuorum(m.node) {
			c.fail("%s cannot have a serving lease, but has answered a request that was sent %v after the fault", m.node, late)
		}
	}
}

// mayReachQuorum reports whether the nodes with which m can exchange messages, directly or not,
// include a majority of the voters of group 0, as any of them knows these.
func (c *testCluster) mayReachQuorum(m *machine) bool {
	reached := []*machine{m}
	for i := 0; i < len(reached); i++ {
		for _, other := range c.running() {
			if c.mayCall(reached[i], other) || c.mayCall(other, reached[i]) {
				reached = appendNew(reached, other)
			}
		}
	}
	if len(reached) == len(c.machines) {
		return true
	}
	isQuorum := func(g member.GroupStatus) bool {
		missing := slices.DeleteFunc(voters(g), func(id cluster.NodeID) bool {
			return slices.ContainsFunc(reached, func(x *machine) bool { return x.name == id })
		})
		return g.ID == cluster.ClusterGroup && 2*len(missing) < len(voters(g))
	}
	return slices.ContainsFunc(reached, func(x *machine) bool { return slices.ContainsFunc(x.node.Member().Status().Groups, isQuorum) })
}

// mayCall reports whether any request from one node can get a reply from another.
func (c *testCluster) mayCall(from, to *machine) bool {
	blocked := []memnet.Fault{memnet.Refuse, memnet.Drop, memnet.Lose}
	return !slices.Contains(blocked, c.lan.Link(from.addr, to.addr)) && c.lan.Link(to.addr, from.addr) != memnet.Lose
}
