package member

import (
	"cmp"
	"slices"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/member/internal/votes"
)

// A seating lists the voters and the leader of a volume's group.
type seating struct {
	id     cluster.GroupID
	leader cluster.NodeID
	voters []cluster.NodeID
	// nodes are all candidates; Current means fit to receive a vote or the leadership.
	nodes []votes.Node
	// settled says that the leader has not changed recently.
	settled bool
	// sender is the voter that sends most of the volume's changes, if that is fit to lead.
	sender cluster.NodeID
}

// countSeats returns in how many groups each node votes, and how many it leads.
func countSeats(groups []seating) (load, leads map[cluster.NodeID]int) {
	load, leads = map[cluster.NodeID]int{}, map[cluster.NodeID]int{}
	for _, g := range groups {
		leads[g.leader]++
		for _, id := range g.voters {
			load[id]++
		}
	}
	return load, leads
}

// planBalance returns the pool's next step towards evenly spread votes and leaderships. A
// leadership moves only to a node that has at least two fewer, so every move lowers the sum
// of their squares and the process ends. A leadership stays with the sender.
func planBalance(groups []seating) (cluster.GroupID, memberStep) {
	load, leads := countSeats(groups)
	for _, g := range groups {
		metas := slices.DeleteFunc(slices.Clone(g.nodes), func(n votes.Node) bool { return !n.Eligible })
		size := votes.Size(len(metas))
		voters := slices.DeleteFunc(metas, func(n votes.Node) bool { return !n.Current || !slices.Contains(g.voters, n.ID) })
		if g.leader == "" || len(voters) != len(g.voters) || len(voters) < max(size, 3) {
			continue
		}
		if len(voters) > size {
			break // a move is in progress, and the counts are about to change
		}
		if !g.settled {
			continue
		}
		if step := votes.Balance(g.nodes, g.voters, load); step.Action == votes.Promote {
			return g.id, memberStep{promoteMember, step.Node}
		}
		if to := slices.MinFunc(voters, fewest(leads)); g.leader != g.sender && leads[g.leader] >= leads[to.ID]+2 {
			return g.id, memberStep{transferLead, to.ID}
		}
	}
	return 0, memberStep{}
}

// fewest orders nodes by a count.
func fewest(count map[cluster.NodeID]int) func(a, b votes.Node) int {
	return func(a, b votes.Node) int { return cmp.Compare(count[a.ID], count[b.ID]) }
}
