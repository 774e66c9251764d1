package member

import (
	"cmp"
	"slices"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/group"
)

// A seating lists the voters and the leader of a volume's group.
type seating struct {
	id     cluster.GroupID
	leader cluster.NodeID
	voters []cluster.NodeID
	// nodes are all candidates; up means fit to receive a vote or the leadership.
	nodes []candidate
	// settled says that the leader has not changed recently.
	settled bool
	// sender is the voter that sends most of the volume's changes, if that is fit to lead.
	sender cluster.NodeID
	// arrived says that the volume has just moved to its pool, which may have too few nodes to
	// tolerate a failure.
	arrived bool
}

// up reports whether a node is a candidate that is up.
func (s seating) up(id cluster.NodeID) bool {
	return slices.ContainsFunc(s.nodes, func(c candidate) bool { return c.id == id && c.up })
}

// countSeats returns in how many groups each node votes, and how many it leads.
func countSeats(groups []seating) (votes, leads map[cluster.NodeID]int) {
	votes, leads = map[cluster.NodeID]int{}, map[cluster.NodeID]int{}
	for _, g := range groups {
		leads[g.leader]++
		for _, id := range g.voters {
			votes[id]++
		}
	}
	return votes, leads
}

// planBalance returns the cluster's next step towards evenly spread votes and
// leaderships. Either moves only to a node that has at least two fewer, so every move
// lowers the sum of their squares and the process ends. A vote moves by a promotion,
// after which planShrink demotes the surplus voter. A leadership stays with the sender.
func planBalance(groups []seating) (cluster.GroupID, memberStep) {
	votes, leads := countSeats(groups)
	for _, g := range groups {
		metas := slices.DeleteFunc(slices.Clone(g.nodes), func(c candidate) bool { return !c.meta })
		var voters, others []candidate
		for _, c := range metas {
			switch {
			case !c.up:
			case slices.Contains(g.voters, c.id):
				voters = append(voters, c)
			default:
				others = append(others, c)
			}
		}
		size := quorumSize(len(metas))
		if g.leader == "" || len(voters) != len(g.voters) || len(voters) < max(size, 3) {
			continue
		}
		if len(voters) > size {
			break // a move is in progress, and the counts are about to change
		}
		if !g.settled {
			continue
		}
		slices.SortStableFunc(others, fewest(votes))
		for _, to := range others {
			if from := surplusVoter(append(slices.Clone(voters), to), votes); votes[from] >= votes[to.id]+2 {
				return g.id, memberStep{promoteMember, to.id}
			}
		}
		if to := slices.MinFunc(voters, fewest(leads)); g.leader != g.sender && leads[g.leader] >= leads[to.id]+2 {
			return g.id, memberStep{transferLead, to.id}
		}
	}
	return 0, memberStep{}
}

// fewest orders candidates by a count.
func fewest(count map[cluster.NodeID]int) func(a, b candidate) int {
	return func(a, b candidate) int { return cmp.Compare(count[a.id], count[b.id]) }
}

// surplusVoter picks the voter to demote: one that is not up, or else the one with the
// most votes in the racks with the most voters.
func surplusVoter(voters []candidate, votes map[cluster.NodeID]int) cluster.NodeID {
	inRack := map[string]int{}
	for _, c := range voters {
		if !c.up {
			return c.id
		}
		inRack[c.rack]++
	}
	return slices.MaxFunc(voters, func(a, b candidate) int {
		return cmp.Or(cmp.Compare(inRack[a.rack], inRack[b.rack]), fewest(votes)(a, b), cmp.Compare(a.id, b.id))
	}).id
}

// planShrink returns the next step that takes away a vote or a replica that a group does
// not need. holders are the nodes that keep a replica; votes is called only if needed.
func planShrink(g seating, members []group.Member, holders map[cluster.NodeID]bool, votes func() map[cluster.NodeID]int) memberStep {
	var voters []candidate // with the meta role
	var demote, remove cluster.NodeID
	metas, copies, listed := 0, 0, 0
	for _, c := range g.nodes {
		if c.meta {
			metas++
		}
		i := slices.IndexFunc(members, func(m group.Member) bool { return m.ID == c.id })
		if i < 0 {
			continue
		}
		listed++
		if c.up && holders[c.id] {
			copies++
		}
		switch {
		case members[i].Voter && c.meta:
			voters = append(voters, c)
		case members[i].Voter:
			demote = c.id
		case g.id != cluster.ClusterGroup && !holders[c.id]:
			remove = c.id
		}
	}
	size, enough := quorumSize(metas), minHolders
	if g.arrived {
		enough = min(max(len(holders), 1), minHolders)
	}
	switch {
	case listed < len(members): // planRemoval goes first
		return memberStep{}
	case remove != "" && copies >= enough:
		return memberStep{removeMember, remove}
	case demote == "" && g.id != cluster.ClusterGroup && len(voters) > max(size, 3):
		demote = surplusVoter(voters, votes())
	case demote == "" || len(voters) < max(size, 1):
		return memberStep{}
	case len(votersOf(members)) == 3 && !g.arrived: // fewer voters tolerate no failure
		return memberStep{}
	}
	rest := slices.DeleteFunc(slices.Clone(members), func(m group.Member) bool { return m.ID == demote })
	quorum := healthyQuorum(rest, g.up)
	switch {
	case quorum == nil:
		return memberStep{}
	case demote == g.leader: // Raft shuts down a leader that demotes itself
		return memberStep{transferLead, quorum[int(g.id)%len(quorum)]}
	}
	return memberStep{demoteMember, demote}
}
