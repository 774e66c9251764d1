package repair

import (
	"slices"

	"github.com/hawserfs/hawser/cluster"
)

// Protection comes before space. These rules hold however full the other nodes are:
//
//   - No move gives a node more members than the set can lose, while another node is there to take
//     one (nodeLimit). The move waits instead.
//   - A set takes no new data while it is on fewer nodes than it could be (bunched). Clients get
//     ENOSPC instead.
//   - A set that the loss of one node would destroy is endangered, and so moves first (dependsOnNode).

// nodesUp returns how many nodes have an eligible disk of a class that is up. It caches the result.
func (p *planner) nodesUp(class cluster.DiskClass) int {
	if p.upNodes[class] == 0 {
		p.upNodes[class] = varietyOf(filter(p.pool(class), func(d *disk) bool { return d.Up })).nodes
	}
	return p.upNodes[class]
}

// nodeLimit returns how many members of a set a move may leave on one node. Only the last copy of
// some data does not wait for a node that is down.
func (p *planner) nodeLimit(s *Set, keep []*disk) int {
	if !s.Code.IsZero() {
		return int(s.Code.M)
	}
	_, up := blank(s.Members, func(id cluster.StoreID) bool { return p.stores[id] == nil || !p.stores[id].Up })
	isOtherNode := func(d disk) bool { return d.Node != keep[0].Node && (d.Up || up > 1) }
	if len(keep) > 0 && slices.ContainsFunc(p.pool(s.Disk), isOtherNode) {
		return int(s.Copies) - 1
	}
	return int(s.Copies)
}

// nodesOf returns on how many nodes some disks are, and the most that are on one node.
func nodesOf(disks []*disk) (nodes, most int) {
	for i, d := range disks {
		_, _, earlier := sharesWith(disks[:i], d)
		nodes += oneIf(earlier == 0)
		most = max(most, earlier+1)
	}
	return nodes, most
}

// bunched reports whether copies share a node although a node that is up has none, or whether a node has
// more shards than the code can lose.
func (p *planner) bunched(s *Set) bool {
	members := p.members(s)
	nodes, most := nodesOf(members)
	if !s.Code.IsZero() {
		return most > int(s.Code.M)
	}
	return most > 1 && nodes < p.nodesUp(s.Disk)
}

// dependsOnNode reports whether a set is so bunched that the loss of one node would destroy it.
func (p *planner) dependsOnNode(s *Set) bool {
	if !p.bunched(s) {
		return false
	}
	nodes, _ := nodesOf(p.members(s))
	return nodes == 1 || !s.Code.IsZero()
}
