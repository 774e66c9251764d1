package backend

import (
	"fmt"
	"slices"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm/volume"
	"github.com/hawserfs/hawser/cluster/member"
	"github.com/hawserfs/hawser/cmd/hawser/internal/server/replication"
)

// clusterState is a snapshot from which the effect of losing a node or store is predicted.
type clusterState struct {
	status   member.Status
	stores   map[cluster.StoreID]member.StoreView
	sets     []usedSet
	stranded []strandedData
	// cutOff returns the nodes that broken links isolate if a node stops; see member.Node.CutOff.
	cutOff func(stopped cluster.NodeID) []cluster.NodeID
}

// A usedSet is a replica set with blobs.
type usedSet struct {
	volume  string
	id      cluster.ReplicaSetID
	members []cluster.StoreID
	need    int // members that are needed to read it
}

// strandedData stands for the stranded blobs of a volume that have the same record.
type strandedData struct {
	volume string
	volume.Stranding
}

// remainsOn describes the stranded data that a removal of some stores could make worse. A store
// that is down may have a good copy, and a running store may have the intact part of a lost blob.
func (p *clusterState) remainsOn(on replication.Selector) []string {
	return p.describeStranded(func(d strandedData, v member.StoreView) bool {
		return on(v) && !v.Removed && (!d.Lost || replication.Running(v))
	})
}

// rescuesFrom describes the stranded data that is readable again, and may still need one of some nodes.
func (p *clusterState) rescuesFrom(nodes []cluster.NodeID) []string {
	awaited := func(id cluster.StoreID) bool { return !p.stores[id].Up && !p.stores[id].GivenUp }
	return p.describeStranded(func(d strandedData, v member.StoreView) bool {
		serves := v.Up || v.Readable
		return serves && slices.Contains(nodes, v.Node) && !d.Lost && !slices.ContainsFunc(d.Members, awaited)
	})
}

func (p *clusterState) describeStranded(needs func(strandedData, member.StoreView) bool) (reasons []string) {
	for _, d := range p.stranded {
		if slices.ContainsFunc(d.Members, func(id cluster.StoreID) bool { return needs(d, p.stores[id]) }) {
			reasons = append(reasons, fmt.Sprintf("volume %s: what is left of the files that `hawser check --lost` lists may be only there", d.volume))
		}
	}
	return slices.Compact(reasons)
}

// isGivenUp reports whether a set stays unreadable whichever nodes run.
func (p *clusterState) isGivenUp(s usedSet) bool {
	left := 0
	for _, id := range s.members {
		if v := p.stores[id]; !v.GivenUp || v.Readable {
			left++
		}
	}
	return left < s.need
}

// lostWith returns a node, those that broken links would cut off without it, and those that may stop at any time.
func (p *clusterState) lostWith(node cluster.NodeID) []cluster.NodeID {
	return append(slices.Concat(p.cutOff(node), p.mayStop(node), p.crashing(node)), node)
}

// mayStop returns the nodes, other than one, that are in maintenance but still up.
func (p *clusterState) mayStop(except cluster.NodeID) (nodes []cluster.NodeID) {
	for _, x := range p.status.Nodes {
		if x.ID != except && x.State == "up" && x.InMaintenance() {
			nodes = append(nodes, x.ID)
		}
	}
	return nodes
}

// crashing returns the nodes, other than one, that keep crashing.
func (p *clusterState) crashing(except cluster.NodeID) (nodes []cluster.NodeID) {
	for _, x := range p.status.Nodes {
		if x.ID != except && x.Crashes > 0 {
			nodes = append(nodes, x.ID)
		}
	}
	return nodes
}

// explained adds to the reasons against losing a node, if there are any, which running nodes count as stopped too.
func (p *clusterState) explained(node cluster.NodeID, reasons []string) []string {
	if len(reasons) == 0 {
		return nil
	}
	if others := p.mayStop(node); len(others) > 0 {
		reasons = append(reasons, fmt.Sprintf("%v count as stopped, because they are in maintenance", others))
	}
	if others := p.crashing(node); len(others) > 0 {
		reasons = append(reasons, fmt.Sprintf("%v count as stopped, because they keep crashing", others))
	}
	return reasons
}

// without lists what would become unavailable without a node.
func (p *clusterState) without(node cluster.NodeID) (reasons []string) {
	lost, already := p.lostWith(node), p.cutOff("")
	for _, id := range p.cutOff(node) {
		if id != node && !slices.Contains(already, id) {
			reasons = append(reasons, fmt.Sprintf("node %s would be cut off, because its links to other nodes are broken: see `hawser health`", id))
		}
	}
	reasons = append(reasons, p.unreadable(func(id cluster.StoreID) bool { return slices.Contains(lost, p.stores[id].Node) })...)
	up := map[cluster.NodeID]bool{}
	for _, x := range p.status.Nodes {
		up[x.ID] = x.State == "up" && x.Sick == "" && !slices.Contains(lost, x.ID)
	}
	reasons = append(reasons, p.lostQuorums(node, up)...)
	reasons = append(reasons, p.slowQuorums(node, up)...)
	for _, i := range p.status.Identities {
		if i.Address == "" || i.Node != node {
			continue
		}
		others := slices.DeleteFunc(slices.Clone(p.status.Nodes), func(x member.NodeStatus) bool {
			return !up[x.ID] || !x.FrontEnd || x.Draining || x.Pool != i.Pool
		})
		switch own, _ := p.node(string(node)); {
		case len(others) == 0:
			reasons = append(reasons, fmt.Sprintf("address %s would be unavailable: %s", i.Address, p.whyNoFrontEnd(i.Pool, up)))
		case servesRDMA(own) && !slices.ContainsFunc(others, servesRDMA):
			reasons = append(reasons, fmt.Sprintf("address %s would be unavailable over RDMA, which no other front-end serves: if it has no such clients, run `hawser address drain %s`", i.Address, node))
		}
	}
	return reasons
}

// whyNoFrontEnd says why none of the nodes that would stay up can take an address of a pool. It names a node
// that looks healthy, because health no longer reports an address that has failed there and has moved.
func (p *clusterState) whyNoFrontEnd(pool string, up map[cluster.NodeID]bool) string {
	const cause = "every other front-end is down or drained"
	for _, x := range p.status.Nodes {
		if up[x.ID] && !x.Draining && x.Pool == pool && x.NFSAddr != "" {
			return fmt.Sprintf("%s, or unusable for clients: see `hawser health`; "+
				"if an address has failed on node %s and that is repaired, move it back with `hawser address move`", cause, x.ID)
		}
	}
	return cause
}

// lostQuorums describes the groups that would lose their quorum without a node, given the nodes that would
// stay up. Groups that lose it for the same reason share a line.
func (p *clusterState) lostQuorums(node cluster.NodeID, up map[cluster.NodeID]bool) (reasons []string) {
	var causes []string
	groups := map[string][]cluster.GroupID{} // by cause
	for _, g := range p.status.Groups {
		voters, left := 0, 0
		var others []cluster.NodeID
		for _, m := range g.Members {
			if !m.Voter {
				continue
			}
			voters++
			if up[m.Node] && m.CatchingUp == "" {
				left++
			} else if m.Node != node {
				others = append(others, m.Node)
			}
		}
		if left >= voters/2+1 {
			continue
		}
		cause := fmt.Sprintf("%d of its %d voters would be left", left, voters)
		if len(others) > 0 {
			slices.Sort(others)
			cause += fmt.Sprintf(" (%v are down, cut off or cannot vote)", others)
		}
		if groups[cause] == nil {
			causes = append(causes, cause)
		}
		groups[cause] = append(groups[cause], g.ID)
	}
	for _, cause := range causes {
		ids := groups[cause]
		reason := fmt.Sprintf("group %d would lose quorum: %s", ids[0], cause)
		if len(ids) == 2 {
			reason += fmt.Sprintf(", and the same holds for group %d", ids[1])
		} else if len(ids) > 2 {
			reason += fmt.Sprintf(", and the same holds for %d other groups", len(ids)-1)
		}
		reasons = append(reasons, reason)
	}
	return reasons
}

// slowQuorums names the slow nodes for which commits would begin to wait without a node, given the nodes that would stay up.
func (p *clusterState) slowQuorums(node cluster.NodeID, up map[cluster.NodeID]bool) (reasons []string) {
	isSlow := func(id cluster.NodeID) bool {
		return slices.ContainsFunc(p.status.Nodes, func(x member.NodeStatus) bool { return x.ID == id && x.Slow })
	}
	if isSlow(node) {
		return nil
	}
	var needed []cluster.NodeID
	for _, g := range p.status.Groups {
		voters, fast, votes := 0, 0, false
		var slow []cluster.NodeID
		for _, m := range g.Members {
			if !m.Voter {
				continue
			}
			voters++
			switch {
			case m.Node == node:
				votes = true
			case !up[m.Node] || m.CatchingUp != "":
			case isSlow(m.Node):
				slow = append(slow, m.Node)
			default:
				fast++
			}
		}
		if quorum := voters/2 + 1; votes && fast < quorum && fast+len(slow) >= quorum {
			needed = append(needed, slow...)
		}
	}
	slices.Sort(needed)
	for _, id := range slices.Compact(needed) {
		reasons = append(reasons, fmt.Sprintf("every change would wait for node %s, which is slow: see `hawser health`", id))
	}
	return reasons
}

// withoutStore lists what the removal of a store would do to existing data. The copies on a dead
// store do not count, because its removal starts their repair sooner.
func (p *clusterState) withoutStore(store cluster.StoreID) []string {
	it := func(id cluster.StoreID) bool { return id == store }
	reasons := append(p.unreadable(it), p.remainsOn(replication.Store(store))...)
	if replication.Running(p.stores[store]) {
		reasons = append(reasons, p.copiesOn(it)...)
	}
	return reasons
}

func servesRDMA(n member.NodeStatus) bool { return n.RDMA == member.RDMAServing }

// unreadable describes the data that could not be read without the given stores.
func (p *clusterState) unreadable(gone func(cluster.StoreID) bool) (reasons []string) {
	type loss struct {
		sets int
		one  cluster.ReplicaSetID
	}
	losses := map[string]loss{}
	var volumes []string
	for _, s := range p.sets {
		left := 0
		var unsure []member.StoreView // stay up, but may lack copies
		for _, m := range s.members {
			v := p.stores[m]
			if !v.Up {
				continue
			}
			switch {
			case gone(m):
			case v.Incomplete || v.Unverified:
				unsure = append(unsure, v)
			default:
				left++
			}
		}
		if left >= s.need || !slices.ContainsFunc(s.members, gone) {
			continue // it stays readable, or does not depend on those stores
		}
		for _, v := range unsure {
			if why := describeUnsure(v); !slices.Contains(reasons, why) {
				reasons = append(reasons, why)
			}
		}
		l := losses[s.volume]
		if l.sets == 0 {
			volumes = append(volumes, s.volume)
		}
		losses[s.volume] = loss{l.sets + 1, s.id}
	}
	for _, v := range volumes {
		reasons = append(reasons, fmt.Sprintf("volume %s: %d replica sets, such as %d, would be unreadable (no copy, or too few shards)", v, losses[v].sets, losses[v].one))
	}
	return reasons
}

func describeUnsure(v member.StoreView) string {
	if v.Incomplete {
		return fmt.Sprintf("disk %d on node %s lacks copies until they are restored", v.ID, v.Node)
	}
	return fmt.Sprintf("disk %d on node %s has been away, and is still being searched for missing copies", v.ID, v.Node)
}

// copiesOn describes the data that has a copy on the given stores.
func (p *clusterState) copiesOn(on func(cluster.StoreID) bool) (reasons []string) {
	sets := map[string]int{}
	var volumes []string
	for _, s := range p.sets {
		if slices.ContainsFunc(s.members, on) {
			if sets[s.volume]++; sets[s.volume] == 1 {
				volumes = append(volumes, s.volume)
			}
		}
	}
	for _, v := range volumes {
		reasons = append(reasons, fmt.Sprintf("volume %s: %d replica sets have a copy there and would be degraded until repair finishes", v, sets[v]))
	}
	return reasons
}
