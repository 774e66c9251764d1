package member

import (
	"cmp"
	"context"
	"slices"
	"time"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm/registry"
	"github.com/hawserfs/hawser/cluster/group"
	"github.com/hawserfs/hawser/cluster/member/internal/votes"
	"github.com/hawserfs/hawser/internal/event"
)

// candidates returns the nodes that are not removed, for a group whose local applied index is
// applied.
func candidates(nodes []registry.Node, t table, id cluster.GroupID, applied uint64) []votes.Node {
	all := make([]votes.Node, 0, len(nodes))
	for _, n := range nodes {
		if n.State != registry.NodeRemoved {
			all = append(all, votes.Node{
				ID: n.ID, Rack: n.Rack, Pool: n.Pool, Joined: n.Joined,
				Eligible: n.Roles.Has(registry.RoleMeta), Current: t.current(n.ID, id, applied),
			})
		}
	}
	return all
}

// replacementWait is how long a group keeps two voters after a node's removal.
// A replacement that joins meanwhile finds the metadata still committed on both.
const replacementWait = time.Minute

// describe returns the state of a group that this node leads.
func (ms *membership) describe(g *group.Group, r registry.View, nodes []registry.Node, members []group.Member, t table) votes.Group {
	s := votes.Group{
		ID: g.ID(), Leader: ms.cfg.Self, Voters: votersOf(members),
		Nodes: candidates(nodes, t, g.ID(), g.Applied()),
	}
	if s.ID != cluster.ClusterGroup {
		s.Load = func() votes.Load {
			load, _ := countSeats(ms.groups.seatings(nil, t))
			return load
		}
	}
	now, overdue := ms.Now(), map[cluster.NodeID]bool{}
	for _, n := range nodes {
		switch age := time.Duration(now - n.Since); n.State {
		case registry.NodeRemoved:
			s.AwaitsNode = s.AwaitsNode || age.Abs() < replacementWait
		case registry.NodeDown:
			overdue[n.ID] = n.Since != 0 && age > ms.cfg.LostAfter()
		}
	}
	// Without a serving lease, t and r may be of any age.
	stale := !ms.health.lease.Valid()
	planned, links := r.Maintenances(), ms.health.links.view()
	for i := range s.Nodes {
		n := &s.Nodes[i]
		_, inMaintenance := planned.Of(n.ID)
		excused := inMaintenance || planned.PoweredDown(n.ID)
		n.Lost = overdue[n.ID] && !excused && !n.Current
		n.Avoided = excused || stale || !links.Linked(ms.cfg.Self, n.ID)
	}
	return s
}

func votersOf(members []group.Member) (voters []cluster.NodeID) {
	for _, m := range members {
		if m.Voter {
			voters = append(voters, m.ID)
		}
	}
	return voters
}

// A voterCensus counts the nodes that could vote in some groups: those with the meta role.
type voterCensus struct{ up, down int }

// voterTargets tells how many voters each group should have.
type voterTargets struct {
	r      registry.View
	all    voterCensus
	inPool map[string]voterCensus
}

func newVoterTargets(r registry.View) voterTargets {
	t := voterTargets{r: r, inPool: map[string]voterCensus{}}
	for _, n := range r.Nodes() {
		if n.Roles.Has(registry.RoleMeta) {
			t.all = t.all.with(n)
			t.inPool[n.Pool] = t.inPool[n.Pool].with(n)
		}
	}
	return t
}

func (c voterCensus) with(n registry.Node) voterCensus {
	switch n.State {
	case registry.NodeUp:
		c.up++
	case registry.NodeDown:
		c.down++
	}
	return c
}

// missing returns how many more voters a group should have. Only the nodes that are up raise that number,
// because no other node can get a vote. A volume that is moving has no target, since it is between two pools.
func (t voterTargets) missing(id cluster.GroupID, voters int) int {
	nodes := t.all
	if id != cluster.ClusterGroup {
		info, ok := t.r.Volume(id)
		if !ok || info.Move.Phase != registry.MoveNone {
			return 0
		}
		nodes = t.inPool[info.Pool]
	}
	missing := max(votes.Size(nodes.up)-voters, 0)
	if missing == 1 && nodes.down > 0 {
		return 0 // a lost voter is demoted just before its successor is promoted
	}
	return missing
}

// voteWait bounds the wait of a join for the votes. It allows for a volume whose leader is idle.
const voteWait = 2 * idleAfter

// awaitVoters waits until this node's groups have their voters, so that a node may fail as soon as
// a join has returned. The node is a member even if they do not come, and health then reports them.
func (ms *membership) awaitVoters(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, voteWait)
	defer cancel()
	if err := ms.groups.until(ctx, "the voters", ms.hasVoters); err != nil {
		ms.log.Warn("joined, but a group still lacks voters", event.Node.Attr(), "error", err)
	}
}

func (ms *membership) hasVoters() bool {
	zero, err := ms.groups.group0()
	if err != nil {
		return false
	}
	targets := newVoterTargets(registry.View{Reader: zero.machine.Reader()})
	complete := func(g *group.Group) bool {
		members, err := g.Members()
		return err == nil && targets.missing(g.ID(), len(votersOf(members))) == 0
	}
	return complete(zero.group) && !slices.ContainsFunc(ms.groups.Volumes(), func(v *Volume) bool { return !complete(v.Group) })
}

// caughtUp is how many entries a node may be behind when it becomes a voter.
const caughtUp = 1000

// The changes of a group's membership.
const (
	addMember     = "add"
	promoteMember = string(votes.Promote)
	removeMember  = "remove"
	demoteMember  = string(votes.Demote)
	transferLead  = string(votes.Transfer)
)

// A memberStep is one change of a group's membership. An empty what means no change.
type memberStep struct {
	what string
	node cluster.NodeID
}

// planMembers returns the next step towards a group's desired membership. Every node has a replica
// of group 0, and holders have one of a volume. A group gains replicas and votes before it loses any.
func planMembers(g votes.Group, nodes []registry.Node, members []group.Member, holders map[cluster.NodeID]bool, t table) memberStep {
	listed := make(map[cluster.NodeID]bool, len(members))
	for _, m := range members {
		listed[m.ID] = true
	}
	for _, n := range g.Nodes {
		if !listed[n.ID] && (g.ID == cluster.ClusterGroup || holders[n.ID]) {
			return memberStep{addMember, n.ID}
		}
	}
	next := votes.Next(g)
	vote := memberStep{string(next.Action), next.Node}
	if vote.what == promoteMember {
		return vote
	}
	return cmp.Or(planRemoval(nodes, members, t, g.ID), planShrink(g, listed, holders), vote)
}

// planShrink returns the step that drops a replica that a volume does not need. listed has the group's members.
func planShrink(g votes.Group, listed, holders map[cluster.NodeID]bool) memberStep {
	if g.ID == cluster.ClusterGroup {
		return memberStep{}
	}
	var surplus cluster.NodeID
	copies, known := 0, 0
	for _, n := range g.Nodes {
		if !listed[n.ID] {
			continue
		}
		known++
		if holders[n.ID] && n.Current {
			copies++
		}
		if !holders[n.ID] && !slices.Contains(g.Voters, n.ID) {
			surplus = n.ID
		}
	}
	enough := minHolders
	if g.Arrived {
		enough = min(max(len(holders), 1), minHolders)
	}
	hasRemoved := known < len(listed) // planRemoval goes first
	if surplus == "" || copies < enough || hasRemoved {
		return memberStep{}
	}
	return memberStep{removeMember, surplus}
}

// planRemoval returns the step that drops a removed node from a group. A voter stays
// until the other voters have a quorum without it.
func planRemoval(nodes []registry.Node, members []group.Member, t table, id cluster.GroupID) memberStep {
	removed := slices.DeleteFunc(slices.Clone(nodes), func(n registry.Node) bool { return n.State != registry.NodeRemoved })
	// Removed nodes are not watched, so they count as up unless a probe failed. The latest
	// goes first, since one that is left from an earlier removal was needed for the quorum.
	slices.SortStableFunc(removed, func(a, b registry.Node) int { return cmp.Compare(b.Since, a.Since) })
	up := func(node cluster.NodeID) bool {
		if t.unreachable[node] {
			return false
		}
		_, runs := t.Applied[node][id]
		return t.Up[node] && runs || slices.ContainsFunc(removed, func(n registry.Node) bool { return n.ID == node })
	}
	for _, node := range removed {
		i := slices.IndexFunc(members, func(m group.Member) bool { return m.ID == node.ID })
		if i >= 0 && (!members[i].Voter || healthyQuorum(slices.Concat(members[:i], members[i+1:]), up) != nil) {
			return memberStep{removeMember, node.ID}
		}
	}
	return memberStep{}
}

// handOverFirst replaces a step in which the leader of two voters would remove itself with a transfer to the other voter.
// If that voter missed the removal, the group could never elect a leader again: the removed voter does not campaign,
// and refuses its vote because its log is longer.
func handOverFirst(step memberStep, leader cluster.NodeID, members []group.Member) memberStep {
	others := slices.DeleteFunc(votersOf(members), func(id cluster.NodeID) bool { return id == leader })
	if step != (memberStep{removeMember, leader}) || len(others) != 1 {
		return step
	}
	return memberStep{transferLead, others[0]}
}
