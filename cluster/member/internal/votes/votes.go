// Package votes decides which nodes vote in a Raft group. Its functions are pure and keep no
// record of a move, so any leader can continue from the configuration that it finds.
//
// One order ranks the possible sets of voters. The better set, by the first difference,
//
//  1. has fewer lost nodes,
//  2. keeps a quorum without any one pool, and then without any one rack,
//  3. is spread more evenly over the pools, and then over the racks,
//  4. is on nodes that vote in fewer volumes.
//
// # Invariants
//
// A vote moves only if the result ranks strictly better, so moves never form a circle. A short
// outage does not change the order, so a node that keeps failing and returning starts no move.
//
// Each step changes one vote, and promotes only a current replica.
//
// At no step of a move does the group survive fewer failures of nodes than before the move. A
// working voter is therefore demoted after its successor's promotion. A lost voter is demoted
// first: the promotion would otherwise enlarge the quorum, and a group with a bare majority would
// stop if the successor failed.
package votes

import (
	"cmp"
	"slices"

	"github.com/hawserfs/hawser/cluster"
)

// A Node is a member of the cluster, as one group sees it.
type Node struct {
	ID     cluster.NodeID
	Pool   string
	Rack   string // a node without a rack shares none with other nodes
	Joined cluster.Time
	// Eligible says that the node has the meta role and, for a volume, is in the volume's pool.
	Eligible bool
	// Current says that the node is healthy and has nearly all of the group's log.
	Current bool
	// Avoided says that no move may start towards the node. It fills a vacancy as a last resort.
	Avoided bool
	// Lost says that the node has been down for so long that its vote should move. It excludes Current.
	Lost bool
}

// A Load counts the volumes in which each node votes.
type Load = map[cluster.NodeID]int

// A Group is the state from which the next step is planned.
type Group struct {
	ID     cluster.GroupID
	Leader cluster.NodeID
	Voters []cluster.NodeID // may include removed nodes
	Nodes  []Node           // without the removed nodes
	// Load breaks ties. It may be nil, and Next calls it only if a step is due.
	Load func() Load
	// Arrived says that the volume has just moved to its pool, which may have too few nodes to
	// tolerate a failure.
	Arrived bool
	// AwaitsNode says that a replacement for a removed node may be about to join, so two voters stay.
	AwaitsNode bool
}

// An Action is a kind of step.
type Action string

// The actions. Raft shuts down a leader that demotes itself, so a Transfer precedes its demotion.
const (
	Promote  Action = "promote"
	Demote   Action = "demote"
	Transfer Action = "transfer leadership"
)

// A Step is one change of a group. The zero value changes nothing.
type Step struct {
	Action Action
	Node   cluster.NodeID
}

// Size returns the number of voters for a group with n eligible nodes. It is odd, because
// one more voter would tolerate no more failures and add a node that can fail.
func Size(n int) int {
	switch {
	case n >= 5:
		return 5
	case n >= 3:
		return 3
	}
	return min(n, 1)
}

// Next returns the step that a group's leader should take now.
func Next(g Group) Step {
	p := newPlan(g)
	if n, ok := p.fill(); ok {
		return Step{Promote, n.ID}
	}
	switch {
	case len(p.voters)+len(p.former) < len(g.Voters): // the caller first drops the removed nodes
		return Step{}
	case len(p.former) > 0:
		return p.retire()
	case len(p.voters) > p.size:
		return p.shrink()
	case slices.ContainsFunc(p.voters, isLost):
		return p.replace()
	}
	return p.spread()
}

// Balance starts the move of a volume's vote to a node that votes in at least two volumes fewer, if the
// voters stay spread as evenly. Next finishes the move. Volumes must take turns, because they share the load.
func Balance(nodes []Node, voters []cluster.NodeID, load Load) Step {
	p := newPlan(Group{Nodes: nodes, Voters: voters, Load: func() Load { return load }})
	now := p.crowdingAfter("")
	return p.move(func(from, to Node) bool {
		if load[from.ID] < load[to.ID]+2 {
			return false
		}
		after := p.crowdingAfter(from.ID, to)
		return after.poolPairs <= now.poolPairs && after.rackPairs <= now.rackPairs
	})
}

// First returns the voters of a new group, sorted. They are fewer than Size if too few nodes are
// current. Ties go to the earlier of nodes.
func First(nodes []Node) []cluster.NodeID {
	g := Group{Nodes: nodes}
	for step := Next(g); step.Action != ""; step = Next(g) {
		if step.Action == Promote {
			g.Voters = append(g.Voters, step.Node)
		} else {
			g.Voters = slices.DeleteFunc(g.Voters, func(id cluster.NodeID) bool { return id == step.Node })
		}
	}
	slices.Sort(g.Voters)
	return g.Voters
}

// A plan is a group with its nodes classified.
type plan struct {
	Group
	size   int    // the number of voters that the group should have
	voters []Node // the eligible voters
	former []Node // the voters that are no longer eligible
	spares []Node // the other nodes that are eligible and current
}

func newPlan(g Group) *plan {
	p, eligible := &plan{Group: g}, 0
	for _, n := range g.Nodes {
		if n.Eligible {
			eligible++
		}
		switch voting := slices.Contains(g.Voters, n.ID); {
		case voting && n.Eligible:
			p.voters = append(p.voters, n)
		case voting:
			p.former = append(p.former, n)
		case n.Eligible && n.Current:
			p.spares = append(p.spares, n)
		}
	}
	p.size = Size(eligible)
	return p
}

func (p *plan) load() Load {
	if p.Load == nil {
		return nil
	}
	return p.Load()
}

// fill returns the node for a vacancy, unless the number of voters would become even and stay so.
func (p *plan) fill() (_ Node, ok bool) {
	needed := 1 + len(p.voters)%2
	if len(p.voters) >= p.size || len(p.spares) < needed {
		return Node{}, false
	}
	load := p.load()
	return slices.MinFunc(p.spares, func(a, b Node) int {
		return cmp.Or(
			falseFirst(a.Avoided, b.Avoided),
			p.crowdingAfter("", a).compare(p.crowdingAfter("", b)),
			cmp.Compare(load[a.ID], load[b.ID]),
		)
	}), true
}

// retire demotes a voter that is no longer eligible, once the eligible voters are complete.
func (p *plan) retire() Step {
	complete := len(p.voters) >= max(p.size, 1)
	lastThree := len(p.Voters) == 3 && !p.Arrived // fewer voters tolerate no failure
	if !complete || lastThree {
		return Step{}
	}
	return p.demote(slices.MinFunc(p.former, func(a, b Node) int {
		return cmp.Or(falseFirst(a.Current, b.Current), cmp.Compare(b.ID, a.ID))
	}))
}

// shrink demotes a surplus voter: one that does not work, or else the one that leaves the best set.
// Of two voters, the one that joined first stays, so that all groups depend on the same node.
func (p *plan) shrink() Step {
	if len(p.voters) == 2 {
		if p.AwaitsNode {
			return Step{}
		}
		return p.demote(slices.MaxFunc(p.voters, func(a, b Node) int {
			return cmp.Or(cmp.Compare(a.Joined, b.Joined), cmp.Compare(a.ID, b.ID))
		}))
	}
	load := p.load()
	return p.demote(slices.MinFunc(p.voters, func(a, b Node) int {
		return cmp.Or(
			falseFirst(a.Current, b.Current),
			falseFirst(!a.Lost, !b.Lost),
			p.crowdingAfter(a.ID).compare(p.crowdingAfter(b.ID)),
			cmp.Compare(load[b.ID], load[a.ID]),
			falseFirst(a.ID == p.Leader, b.ID == p.Leader),
			cmp.Compare(b.ID, a.ID),
		)
	}))
}

// replace demotes a lost voter if a successor is ready. The next step fills the vacancy.
func (p *plan) replace() Step {
	hasSuccessor := slices.ContainsFunc(p.spares, func(n Node) bool { return !n.Avoided })
	if !hasSuccessor {
		return Step{}
	}
	return p.demote(p.voters[slices.IndexFunc(p.voters, isLost)])
}

// spread starts a move after which the voters are less crowded.
func (p *plan) spread() Step {
	now := p.crowdingAfter("")
	return p.move(func(from, to Node) bool {
		return p.crowdingAfter(from.ID, to).compare(now) < 0
	})
}

// move starts the best of the useful moves with its promotion. All voters must work, because shrink
// would otherwise take the vote of a node that is only restarting.
func (p *plan) move(useful func(from, to Node) bool) Step {
	atRest := p.size >= 3 && len(p.voters) == p.size && len(p.Voters) == p.size
	if !atRest || slices.ContainsFunc(p.voters, func(n Node) bool { return !n.Current }) {
		return Step{}
	}
	type option struct {
		to    cluster.NodeID
		after crowding
	}
	var options []option
	for _, to := range p.spares {
		for _, from := range p.voters {
			if !to.Avoided && useful(from, to) {
				options = append(options, option{to: to.ID, after: p.crowdingAfter(from.ID, to)})
			}
		}
	}
	if len(options) == 0 {
		return Step{}
	}
	load := p.load()
	best := slices.MinFunc(options, func(a, b option) int {
		return cmp.Or(a.after.compare(b.after), cmp.Compare(load[a.to], load[b.to]))
	})
	return Step{Promote, best.to}
}

// demote returns the step that takes a node's vote, if the other voters have a working quorum.
func (p *plan) demote(n Node) Step {
	working := slices.DeleteFunc(slices.Concat(p.voters, p.former), func(o Node) bool { return o.ID == n.ID || !o.Current })
	if len(working) <= (len(p.Voters)-1)/2 {
		return Step{}
	}
	if n.ID != p.Leader {
		return Step{Demote, n.ID}
	}
	successors := slices.DeleteFunc(slices.Clone(working), func(o Node) bool { return o.Avoided || !o.Eligible })
	if len(successors) == 0 {
		successors = working
	}
	return Step{Transfer, successors[int(p.ID)%len(successors)].ID}
}

// A crowding measures how much a set of voters depends on single pools and racks.
type crowding struct {
	poolMajority, rackMajority bool // one pool or rack has a majority of the votes
	poolPairs, rackPairs       int  // the pairs of voters that share a pool or rack
}

// compare orders the less crowded set first.
func (c crowding) compare(o crowding) int {
	return cmp.Or(
		falseFirst(c.poolMajority, o.poolMajority),
		falseFirst(c.rackMajority, o.rackMajority),
		cmp.Compare(c.poolPairs, o.poolPairs),
		cmp.Compare(c.rackPairs, o.rackPairs),
	)
}

// crowdingAfter returns the crowding of the voters after a demotion, which may be empty, and promotions.
func (p *plan) crowdingAfter(demoted cluster.NodeID, promoted ...Node) (c crowding) {
	set := make([]Node, 0, 6) // stays on the stack
	for _, n := range p.voters {
		if n.ID != demoted {
			set = append(set, n)
		}
	}
	set = append(set, promoted...)
	for i, n := range set {
		samePool, sameRack := 0, 0
		for _, earlier := range set[:i] {
			if earlier.Pool == n.Pool {
				samePool++
			}
			if earlier.Rack == n.Rack && n.Rack != "" {
				sameRack++
			}
		}
		c.poolPairs += samePool
		c.rackPairs += sameRack
		c.poolMajority = c.poolMajority || samePool+1 > p.size/2
		c.rackMajority = c.rackMajority || sameRack+1 > p.size/2
	}
	return c
}

func isLost(n Node) bool { return n.Lost }

// falseFirst orders false before true.
func falseFirst(a, b bool) int {
	switch {
	case a == b:
		return 0
	case b:
		return -1
	}
	return 1
}
