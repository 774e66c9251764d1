package faulttest

import (
	"slices"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/internal/testutil/memnet"
)

// majorities returns each subset of nodes that can serve all clients, judging only by the
// injected faults: its members reach each other in both directions, include a majority
// of every group's voters, and have enough stores for a write.
func (c *testCluster) majorities(nodes []*machine) (all [][]*machine) {
	for bits := 1; bits < 1<<len(nodes); bits++ {
		var set []*machine
		for i, m := range nodes {
			if bits&(1<<i) != 0 {
				set = append(set, m)
			}
		}
		if c.connected(set) && c.hasQuorums(set) && c.canStore(set) {
			all = append(all, set)
		}
	}
	return all
}

func (c *testCluster) connected(set []*machine) bool {
	for _, from := range set {
		if slices.ContainsFunc(set, func(to *machine) bool { return c.broken(from, to) }) {
			return false
		}
	}
	return true
}

func (c *testCluster) broken(from, to *machine) bool {
	return c.lan.Link(from.addr, to.addr) != memnet.Working
}

func (c *testCluster) hasQuorums(set []*machine) bool {
	return !slices.ContainsFunc(c.voters, func(voters []cluster.NodeID) bool {
		votes := 0
		for _, m := range set {
			if slices.Contains(voters, m.name) {
				votes++
			}
		}
		return votes <= len(voters)/2
	})
}

// canStore reports whether set has the two working stores that min_copies requires by default.
func (c *testCluster) canStore(set []*machine) bool {
	stores := 0
	for _, m := range set {
		if m.store.err() == nil {
			stores++
		}
	}
	return stores >= min(2, len(c.machines))
}
