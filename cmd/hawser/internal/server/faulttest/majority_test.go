package faulttest

import (
	"slices"
	"syscall"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/internal/testutil/memnet"
)

// majorities returns each subset of nodes that can serve all clients, judging only by the
// injected faults: its members can write node.data, reach each other in both directions,
// include a majority of every group's voters, and have enough stores for a write.
func (c *testCluster) majorities(nodes []*machine) (all [][]*machine) {
	for bits := 1; bits < 1<<len(nodes); bits++ {
		var set []*machine
		for i, m := range nodes {
			if bits&(1<<i) != 0 {
				set = append(set, m)
			}
		}
		sick := slices.ContainsFunc(set, func(m *machine) bool { return m.data.err() != nil })
		if !sick && c.connected(set) && c.hasQuorums(set) && c.canStore(set) {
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

// canStore reports whether set has enough working stores for a write. That takes the two
// of min_copies, but all three if some store is full: a lack of space never reduces copies.
func (c *testCluster) canStore(set []*machine) bool {
	need, working := 2, 0
	if slices.ContainsFunc(c.running(), func(m *machine) bool { return m.store.err() == syscall.ENOSPC }) {
		need = 3
	}
	for _, m := range set {
		if m.store.err() == nil {
			working++
		}
	}
	return working >= min(need, len(c.machines))
}
