package faulttest

import (
	"slices"
	"syscall"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/internal/testutil/memnet"
)

// majorities returns each subset of the running nodes that can serve all clients, judging only
// by the injected faults: its members can write node.data, reach each other in both directions,
// include a majority of every group's voters, have enough stores for a write, and are not all
// cut off from the clients.
func (c *testCluster) majorities(nodes []*machine) (all [][]*machine) {
	for bits := 1; bits < 1<<len(nodes); bits++ {
		var set []*machine
		for i, m := range nodes {
			if bits&(1<<i) != 0 {
				set = append(set, m)
			}
		}
		sick := slices.ContainsFunc(set, func(m *machine) bool { return !m.data.works() })
		if !sick && slices.ContainsFunc(set, (*machine).reachesClients) && c.connected(set) && c.hasQuorums(set) && c.canStore(set, nodes) {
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

// canStore reports whether each node of set finds enough working stores in it for a write.
// That takes three, or the two of min_copies if the writer misses another store: a lack of
// space alone never reduces copies. A failed store is missed only if fewer than three remain.
func (c *testCluster) canStore(set, running []*machine) bool {
	working := 0
	for _, m := range set {
		if m.store.works() {
			working++
		}
	}
	remaining := slices.DeleteFunc(slices.Clone(c.machines), func(m *machine) bool { return m.store.err() == syscall.EIO })
	seesNoOutage := func(writer *machine) bool {
		return len(remaining) >= min(3, len(c.machines)) && !slices.ContainsFunc(remaining, func(m *machine) bool {
			return !slices.Contains(running, m) || c.broken(writer, m) ||
				m.data.err() != nil && m.store.err() != nil // a sick node's store stays in use until it is full
		})
	}
	if slices.ContainsFunc(running, func(m *machine) bool { return m.store.err() == syscall.ENOSPC }) && slices.ContainsFunc(set, seesNoOutage) {
		return working >= min(3, len(c.machines))
	}
	return working >= min(2, len(c.machines))
}
