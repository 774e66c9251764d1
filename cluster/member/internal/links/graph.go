package links

import (
	"cmp"
	"maps"
	"slices"

	"github.com/hawserfs/hawser/cluster"
)

// A Link is one direction between two nodes: the connections that From opens to To.
type Link struct{ From, To cluster.NodeID }

// A Graph is the state of the links at one moment. It is immutable.
//
// Two nodes are linked if each can call the other. A leader needs that with a follower: it sends
// the log in one direction, and receives proposals and heartbeats in the other. The hub is the
// best linked voter of group 0. The nodes that are linked with all of the hub's neighbours have
// the highest rank, and are therefore also linked with each other.
type Graph struct {
	nodes   []cluster.NodeID // sorted
	voters  []cluster.NodeID // of group 0
	reports map[cluster.NodeID]Report
	silent  map[cluster.NodeID]bool             // unreachable from here, and without a report
	cut     map[Link]bool                       // holds both directions of each pair that is not linked
	apart   map[cluster.NodeID][]cluster.NodeID // cut, by node
	hub     cluster.NodeID                      // empty if no voter is linked with a quorum
	rank    map[cluster.NodeID]int
}

// NewGraph returns the graph of nodes, of which voters vote in group 0, as the author of own sees
// it. A link works unless a report says otherwise.
func NewGraph(nodes, voters []cluster.NodeID, own Report, others []Report) *Graph {
	g := &Graph{
		nodes: slices.Sorted(slices.Values(nodes)), voters: voters,
		reports: map[cluster.NodeID]Report{}, silent: map[cluster.NodeID]bool{},
	}
	for _, r := range others {
		g.reports[r.Node] = r
	}
	g.reports[own.Node] = own
	for _, id := range own.Unreachable {
		if _, reported := g.reports[id]; !reported {
			g.silent[id] = true
		}
	}
	g.rankNodes()
	return g
}

// Matches reports whether NewGraph would return the same graph for these voters and reports.
func (g *Graph) Matches(voters []cluster.NodeID, own Report, others []Report) bool {
	differs := func(r Report) bool {
		old, known := g.reports[r.Node]
		return !known || !old.saysSame(r)
	}
	return slices.Equal(voters, g.voters) && len(others)+1 == len(g.reports) && !differs(own) && !slices.ContainsFunc(others, differs)
}

// Without returns the graph as it would be after a node has stopped.
func (g *Graph) Without(id cluster.NodeID) *Graph {
	rest := &Graph{nodes: g.nodes, voters: g.voters, reports: maps.Clone(g.reports), silent: maps.Clone(g.silent)}
	delete(rest.reports, id)
	rest.silent[id] = true
	rest.rankNodes()
	return rest
}

// rankNodes takes time in proportion to the nodes and the broken links.
func (g *Graph) rankNodes() {
	g.findCuts()
	g.rank = map[cluster.NodeID]int{}
	if g.Intact() {
		return
	}
	hubs := slices.DeleteFunc(slices.Clone(g.nodes), func(id cluster.NodeID) bool {
		return !slices.Contains(g.voters, id) || !g.canLead(id, cluster.ClusterGroup, g.voters)
	})
	most := 0
	for _, id := range hubs {
		most = max(most, g.countNeighbours(id, g.nodes))
	}
	// A node that has lost most of its links does not count. Otherwise the last node to reach
	// it would be given all the work of a large cluster.
	counted := slices.DeleteFunc(slices.Clone(g.nodes), func(id cluster.NodeID) bool {
		return 2*g.countNeighbours(id, g.nodes) <= most
	})
	var core []cluster.NodeID
	for _, id := range hubs {
		if near := g.neighbours(id, counted); len(near) > len(core) && has(counted, id) {
			g.hub, core = id, near
		}
	}
	if g.hub == "" {
		return
	}
	for _, id := range g.nodes {
		g.rank[id] = g.countNeighbours(id, core)
		if has(core, id) {
			g.rank[id] += len(g.nodes)
		}
		if g.Linked(id, g.hub) {
			g.rank[id] += len(g.nodes)
		}
	}
}

func (g *Graph) findCuts() {
	g.cut, g.apart = map[Link]bool{}, map[cluster.NodeID][]cluster.NodeID{}
	for _, a := range g.nodes {
		unreachable := g.reports[a].Unreachable
		if g.silent[a] {
			unreachable = g.nodes
		}
		for _, b := range unreachable {
			if has(g.nodes, b) && a != b && g.Linked(a, b) {
				g.cut[Link{a, b}], g.cut[Link{b, a}] = true, true
				g.apart[a], g.apart[b] = append(g.apart[a], b), append(g.apart[b], a)
			}
		}
	}
}

func has(sorted []cluster.NodeID, id cluster.NodeID) bool {
	_, found := slices.BinarySearch(sorted, id)
	return found
}

// countNeighbours returns the length of the result of neighbours.
func (g *Graph) countNeighbours(id cluster.NodeID, sorted []cluster.NodeID) int {
	count := len(sorted)
	for _, other := range g.apart[id] {
		if has(sorted, other) {
			count--
		}
	}
	return count
}

// Apart returns the nodes with which a node is not linked. The caller must not modify the result.
func (g *Graph) Apart(id cluster.NodeID) []cluster.NodeID { return g.apart[id] }

// neighbours returns those of among that are linked with id. A node is linked with itself.
func (g *Graph) neighbours(id cluster.NodeID, among []cluster.NodeID) []cluster.NodeID {
	return slices.DeleteFunc(slices.Clone(among), func(other cluster.NodeID) bool { return !g.Linked(id, other) })
}

// canLead reports whether a voter is healthy and linked with a quorum that can elect it.
func (g *Graph) canLead(id cluster.NodeID, group cluster.GroupID, voters []cluster.NodeID) bool {
	return g.canLeadWith(id, group, voters, len(voters))
}

// canLeadWith is canLead if only some of a group's voters help.
func (g *Graph) canLeadWith(id cluster.NodeID, group cluster.GroupID, helping []cluster.NodeID, voters int) bool {
	electors := slices.DeleteFunc(g.neighbours(id, helping), func(v cluster.NodeID) bool {
		return slices.Contains(g.reports[v].Abstains, group)
	})
	return !g.silent[id] && !g.reports[id].Sick && slices.Contains(electors, id) && len(electors) > voters/2
}

// Intact reports whether all nodes are linked.
func (g *Graph) Intact() bool { return len(g.cut) == 0 }

// Linked reports whether each of two nodes can call the other.
func (g *Graph) Linked(a, b cluster.NodeID) bool { return !g.cut[Link{a, b}] }

// Reaches reports whether from can call to.
func (g *Graph) Reaches(from, to cluster.NodeID) bool {
	return !slices.Contains(g.reports[from].Unreachable, to)
}

// Silent reports whether no report of a node arrives, not even through others. It may be down.
func (g *Graph) Silent(id cluster.NodeID) bool { return g.silent[id] }

// Sick reports whether a node says that it is sick, directly or through others.
func (g *Graph) Sick(id cluster.NodeID) bool { return g.reports[id].Sick }

// Resumed reports whether a node says that it has just started, or was paused.
func (g *Graph) Resumed(id cluster.NodeID) bool { return g.reports[id].Resumed }

// Healthy reports whether a node says that it is not sick and votes in a group, directly or
// through others.
func (g *Graph) Healthy(id cluster.NodeID, group cluster.GroupID) bool {
	r, reported := g.reports[id]
	return reported && !r.Sick && !slices.Contains(r.Abstains, group)
}

// Rank says how fit a node is to serve clients; higher is better. All running nodes have the
// same rank unless a link between two of them is broken.
func (g *Graph) Rank(id cluster.NodeID) int { return g.rank[id] }

// Successors returns the voters to which a group's leader should transfer its leadership, best
// first. The best voter of all may be out of its reach; the successor then passes it on.
func (g *Graph) Successors(leader cluster.NodeID, group cluster.GroupID, voters []cluster.NodeID) (better []cluster.NodeID) {
	stays := g.canLead(leader, group, voters)
	for _, id := range g.nodes {
		if slices.Contains(voters, id) && g.Reaches(leader, id) && g.canLead(id, group, voters) && (!stays || g.rank[id] > g.rank[leader]) {
			better = append(better, id)
		}
	}
	slices.SortStableFunc(better, func(a, b cluster.NodeID) int { return cmp.Compare(g.rank[b], g.rank[a]) })
	return better
}

// Equals returns the other voters that could lead a group with links as good as those of its leader.
func (g *Graph) Equals(leader cluster.NodeID, group cluster.GroupID, voters []cluster.NodeID) (equal []cluster.NodeID) {
	for _, id := range voters {
		if id != leader && g.Linked(leader, id) && g.canLead(id, group, voters) && g.rank[id] == g.rank[leader] {
			equal = append(equal, id)
		}
	}
	return equal
}

// Obstructs reports whether a voter must keep out of a group's leadership, because it can neither
// lead nor pass the leadership on, while the other voters can do without it. Raft alone would keep
// or elect it if its small messages arrive.
func (g *Graph) Obstructs(id cluster.NodeID, group cluster.GroupID, voters []cluster.NodeID) bool {
	if !slices.Contains(voters, id) || g.canLead(id, group, voters) || len(g.Successors(id, group, voters)) > 0 {
		return false
	}
	rest := slices.DeleteFunc(slices.Clone(voters), func(v cluster.NodeID) bool { return v == id })
	return slices.ContainsFunc(rest, func(v cluster.NodeID) bool { return g.canLeadWith(v, group, rest, len(voters)) })
}

// Reports returns the current reports, ordered by node.
func (g *Graph) Reports() (reports []Report) {
	for _, id := range g.nodes {
		if r, ok := g.reports[id]; ok {
			reports = append(reports, r)
		}
	}
	return reports
}

// Narrow reports whether a link is broken only for large packets, as either of its ends says.
func (g *Graph) Narrow(l Link) bool {
	return slices.Contains(g.reports[l.From].Narrow, l.To) || slices.Contains(g.reports[l.To].Narrow, l.From)
}

// Broken returns the links that are reported to be broken, ordered by target.
func (g *Graph) Broken() (broken []Link) {
	for _, to := range g.nodes {
		for _, from := range slices.Sorted(slices.Values(g.apart[to])) {
			if !g.Reaches(from, to) {
				broken = append(broken, Link{from, to})
			}
		}
	}
	return broken
}

// CutOff returns the running nodes on which the cluster cannot count, because they are not
// linked with every node of the highest rank.
func (g *Graph) CutOff() (ids []cluster.NodeID) {
	for _, id := range g.nodes {
		if !g.silent[id] && slices.ContainsFunc(g.apart[id], func(top cluster.NodeID) bool {
			return !g.silent[top] && g.rank[top] == g.rank[g.hub]
		}) {
			ids = append(ids, id)
		}
	}
	return ids
}
