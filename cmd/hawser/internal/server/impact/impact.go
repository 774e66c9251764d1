// Package impact answers one question: what stops if a disk, a node, a rack or a pool fails?
//
// Cluster.Without gives the answer for quorums, data, writes and floating addresses. The checks before a stop
// or a removal ask it about the cluster as it is now. Health and the warnings about classes ask it about a
// Layout, in which everything is up, so that their advice does not change with each outage.
//
// An answer takes time in proportion to the nodes, the disks, the groups and the kinds of replica sets.
// It reads no blob and no inode, and asks no other node.
package impact

import (
	"fmt"
	"slices"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm/registry"
	"github.com/hawserfs/hawser/cluster/member"
	"github.com/hawserfs/hawser/cmd/hawser/internal/parts/replication"
)

// A Domain is a part of the cluster that can fail as a whole.
type Domain struct {
	kind  domainKind
	name  string
	store cluster.StoreID // only for a disk
}

type domainKind string

const (
	diskKind domainKind = "disk"
	nodeKind domainKind = "node"
	rackKind domainKind = "rack"
	poolKind domainKind = "pool"
)

// Disk returns the domain of one data disk.
func Disk(id cluster.StoreID) Domain {
	return Domain{kind: diskKind, name: fmt.Sprint(uint32(id)), store: id}
}

// Node returns the domain of a node and its disks.
func Node(id cluster.NodeID) Domain { return Domain{kind: nodeKind, name: string(id)} }

// Rack returns the domain of the nodes that have a value of node.rack.
func Rack(name string) Domain { return Domain{kind: rackKind, name: name} }

// Pool returns the domain of the nodes of a pool, given the name in its record.
func Pool(name string) Domain { return Domain{kind: poolKind, name: registry.PoolTitle(name)} }

// String returns the kind and the name, as in "rack r1".
func (d Domain) String() string { return string(d.kind) + " " + d.name }

// Nodes returns the nodes that are in the domain.
func (d Domain) Nodes(all []member.NodeStatus) (ids []cluster.NodeID) {
	for _, n := range all {
		inRack := n.Rack != "" && d == Rack(n.Rack)
		inGroup := inRack || d == Pool(n.Pool)
		if d == Node(n.ID) || inGroup && !isRemoved(n) {
			ids = append(ids, n.ID)
		}
	}
	return ids
}

// Find is Nodes for a name that an administrator has given. It fails with ENOENT if the domain has no node.
func (d Domain) Find(all []member.NodeStatus) ([]cluster.NodeID, error) {
	ids := d.Nodes(all)
	if len(ids) == 0 {
		return nil, cluster.ENOENT.Errorf("there is no %s %q: `hawser status` lists them", d.kind, d.name)
	}
	return ids, nil
}

func isRemoved(n member.NodeStatus) bool { return n.State == registry.NodeRemoved.String() }

// A Cluster is the state from which the effect of a failure is predicted.
type Cluster struct {
	Status   member.Status
	Stores   map[cluster.StoreID]member.StoreView
	Sets     []Set
	Stranded []Stranded
	Policies []Policy
	// CutOff returns the nodes that broken links isolate if some nodes stop. It is nil if all links work.
	CutOff func(stopped ...cluster.NodeID) []cluster.NodeID
}

// An Outage is what stops with a domain.
type Outage struct {
	Quorums    []LostQuorum
	Unreadable []Set
	Writes     []StoppedWrites
	Addresses  []LostAddress

	rescues []string           // describes the stranded data that may still need the domain
	cutOff  []cluster.NodeID   // broken links would isolate these nodes
	slow    []cluster.NodeID   // commits would begin to wait for these nodes
	unsure  []member.StoreView // members of Unreadable that stay up, but may lack copies
	// These nodes are outside the domain, but count as stopped, because they may stop at any time.
	inMaintenance, crashing []cluster.NodeID
}

// Without returns what would stop if a domain failed.
func (c *Cluster) Without(d Domain) (o Outage) {
	gone := replication.Store(d.store)
	if d.kind != diskKind {
		own := d.Nodes(c.Status.Nodes)
		lost := c.lostWith(own, &o)
		up := map[cluster.NodeID]bool{}
		for _, x := range c.Status.Nodes {
			up[x.ID] = x.State == "up" && x.Sick == "" && !slices.Contains(lost, x.ID)
		}
		o.Quorums = c.lostQuorums(own, up)
		o.slow = c.slowQuorums(own, up)
		o.Addresses = c.lostAddresses(own, up)
		gone = func(s member.StoreView) bool { return slices.Contains(lost, s.Node) }
	}
	o.Unreadable, o.unsure = c.unreadable(gone)
	o.rescues = c.rescuesFrom(gone)
	o.Writes = c.stoppedWrites(d, gone)
	return o
}

// lostWith returns some nodes, the nodes that broken links would cut off without them, and the nodes
// that may stop at any time. It records in o why each further node counts.
func (c *Cluster) lostWith(own []cluster.NodeID, o *Outage) []cluster.NodeID {
	var isolated, already []cluster.NodeID
	if c.CutOff != nil {
		isolated, already = c.CutOff(own...), c.CutOff()
	}
	for _, x := range c.Status.Nodes {
		if slices.Contains(own, x.ID) {
			continue
		}
		if slices.Contains(isolated, x.ID) && !slices.Contains(already, x.ID) {
			o.cutOff = append(o.cutOff, x.ID)
		}
		if x.State == "up" && x.InMaintenance() {
			o.inMaintenance = append(o.inMaintenance, x.ID)
		}
		if x.Crashes > 0 {
			o.crashing = append(o.crashing, x.ID)
		}
	}
	return slices.Concat(own, isolated, o.inMaintenance, o.crashing)
}

// Reasons describes the outage. The result is empty if nothing would stop.
func (o Outage) Reasons() (reasons []string) {
	for _, id := range o.cutOff {
		reasons = append(reasons, fmt.Sprintf("node %s would be cut off, because its links to other nodes are broken: see `hawser health`", id))
	}
	for _, v := range o.unsure {
		reasons = append(reasons, describeUnsure(v))
	}
	for _, t := range tally(o.Unreadable) {
		reasons = append(reasons, fmt.Sprintf("volume %s: %d replica sets, such as %d, would be unreadable (no copy, or too few shards)", t.volume, t.sets, t.example))
	}
	reasons = append(reasons, describeQuorums(o.Quorums)...)
	for _, id := range o.slow {
		reasons = append(reasons, fmt.Sprintf("every change would wait for node %s, which is slow: see `hawser health`", id))
	}
	for _, a := range o.Addresses {
		reasons = append(reasons, a.reason)
	}
	reasons = append(reasons, o.rescues...)
	for _, w := range o.Writes {
		reasons = append(reasons, w.Effect.Describe(w.Volume, w.Replication))
	}
	if len(reasons) == 0 {
		return nil
	}
	if len(o.inMaintenance) > 0 {
		reasons = append(reasons, fmt.Sprintf("%v count as stopped, because they are in maintenance", o.inMaintenance))
	}
	if len(o.crashing) > 0 {
		reasons = append(reasons, fmt.Sprintf("%v count as stopped, because they keep crashing", o.crashing))
	}
	return reasons
}

// node returns the status of a node, which is zero if the node is unknown.
func (c *Cluster) node(id cluster.NodeID) member.NodeStatus {
	if i := slices.IndexFunc(c.Status.Nodes, func(x member.NodeStatus) bool { return x.ID == id }); i >= 0 {
		return c.Status.Nodes[i]
	}
	return member.NodeStatus{}
}

// A LostAddress is a floating address that no node could take over.
type LostAddress struct {
	Address string
	reason  string
}

// lostAddresses returns the addresses of some nodes that the nodes which stay up could not serve.
func (c *Cluster) lostAddresses(own []cluster.NodeID, up map[cluster.NodeID]bool) (lost []LostAddress) {
	for _, i := range c.Status.Identities {
		if i.Address == "" || !slices.Contains(own, i.Node) {
			continue
		}
		takes := func(x member.NodeStatus) bool { return up[x.ID] && x.FrontEnd && !x.Draining && x.Pool == i.Pool }
		takesRDMA := func(x member.NodeStatus) bool { return takes(x) && servesRDMA(x) }
		switch {
		case !slices.ContainsFunc(c.Status.Nodes, takes):
			reason := fmt.Sprintf("address %s would be unavailable: %s", i.Address, c.whyNoFrontEnd(i.Pool, up))
			lost = append(lost, LostAddress{Address: i.Address, reason: reason})
		case servesRDMA(c.node(i.Node)) && !slices.ContainsFunc(c.Status.Nodes, takesRDMA):
			reason := fmt.Sprintf("address %s would be unavailable over RDMA, which no other front-end serves: if it has no such clients, run `hawser address drain %s`", i.Address, i.Node)
			lost = append(lost, LostAddress{Address: i.Address, reason: reason})
		}
	}
	return lost
}

func servesRDMA(n member.NodeStatus) bool { return n.RDMA == member.RDMAServing }

// whyNoFrontEnd says why none of the nodes that would stay up can take an address of a pool. It names a node
// that looks healthy, because health no longer reports an address that has failed there and has moved.
func (c *Cluster) whyNoFrontEnd(pool string, up map[cluster.NodeID]bool) string {
	const cause = "every other front-end is down or drained"
	for _, x := range c.Status.Nodes {
		if up[x.ID] && !x.Draining && x.Pool == pool && x.NFSAddr != "" {
			return fmt.Sprintf("%s, or unusable for clients: see `hawser health`; "+
				"if an address has failed on node %s and that is repaired, move it back with `hawser address move`", cause, x.ID)
		}
	}
	return cause
}

// A LostQuorum is a group that would have too few voters.
type LostQuorum struct {
	Group        cluster.GroupID
	Voters, Left int
	absent       []cluster.NodeID // the voters outside the domain that do not count
}

// lostQuorums returns the groups that would have no quorum without some nodes, given the nodes that would stay up.
func (c *Cluster) lostQuorums(own []cluster.NodeID, up map[cluster.NodeID]bool) (lost []LostQuorum) {
	for _, g := range c.Status.Groups {
		q := LostQuorum{Group: g.ID}
		for _, m := range g.Members {
			if !m.Voter {
				continue
			}
			q.Voters++
			if up[m.Node] && m.CatchingUp == "" {
				q.Left++
			} else if !slices.Contains(own, m.Node) {
				q.absent = append(q.absent, m.Node)
			}
		}
		if q.Left <= q.Voters/2 {
			slices.Sort(q.absent)
			lost = append(lost, q)
		}
	}
	return lost
}

// describeQuorums gives the groups that lose their quorum for the same reason one line.
func describeQuorums(lost []LostQuorum) (reasons []string) {
	var causes []string
	groups := map[string][]cluster.GroupID{} // by cause
	for _, q := range lost {
		cause := fmt.Sprintf("%d of its %d voters would be left", q.Left, q.Voters)
		if len(q.absent) > 0 {
			cause += fmt.Sprintf(" (%v are down, cut off or cannot vote)", q.absent)
		}
		if groups[cause] == nil {
			causes = append(causes, cause)
		}
		groups[cause] = append(groups[cause], q.Group)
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

// slowQuorums returns the slow nodes for which commits would begin to wait without some nodes, given the nodes that would stay up.
func (c *Cluster) slowQuorums(own []cluster.NodeID, up map[cluster.NodeID]bool) (needed []cluster.NodeID) {
	isSlow := map[cluster.NodeID]bool{}
	for _, x := range c.Status.Nodes {
		isSlow[x.ID] = x.Slow
	}
	for _, g := range c.Status.Groups {
		voters, fast, losesFast := 0, 0, false
		var slow []cluster.NodeID
		for _, m := range g.Members {
			if !m.Voter {
				continue
			}
			voters++
			switch {
			case slices.Contains(own, m.Node):
				losesFast = losesFast || !isSlow[m.Node]
			case !up[m.Node] || m.CatchingUp != "":
			case isSlow[m.Node]:
				slow = append(slow, m.Node)
			default:
				fast++
			}
		}
		if quorum := voters/2 + 1; losesFast && fast < quorum && fast+len(slow) >= quorum {
			needed = append(needed, slow...)
		}
	}
	slices.Sort(needed)
	return slices.Compact(needed)
}
