package member

import (
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm/registry"
	"github.com/hawserfs/hawser/internal/problem"
)

// Report adds problems to both Problems and Details.
func (s *Status) Report(list ...problem.Problem) {
	s.Details = append(s.Details, list...)
	s.Problems = append(s.Problems, problem.List(list).Texts()...)
}

// slowTakeover is how long a takeover may last before it is a problem.
const slowTakeover = 10 * time.Second

// A diagnosis finds the problems in a node's status.
type diagnosis struct {
	n *Node
	s *Status
	r registry.View
	t table
	problem.List
}

func (n *Node) diagnose(s *Status, r registry.View, t table) problem.List {
	d := diagnosis{n: n, s: s, r: r, t: t}
	d.membership()
	d.clones()
	d.maintenances()
	d.nodes()
	d.sharedProblems()
	d.List = append(d.List, n.clock.Problems(s.Self)...)
	d.links()
	d.unsteadyLinks()
	d.slowParts()
	d.commits()
	d.stores()
	d.space()
	d.addresses()
	d.clientNetworks()
	d.rdma()
	for _, g := range s.Groups {
		d.group(g)
	}
	d.voters()
	d.volumes()
	d.pools()
	d.recoveries()
	d.gracePeriods()
	d.findings()
	d.moves()
	return d.List
}

func (d *diagnosis) membership() {
	self := string(d.s.Self)
	if err := d.n.LeftOutBy(); err != nil {
		d.Add(problem.NotMember, self, "%v", err)
	} else if node, ok := d.r.Node(d.s.Self); d.s.Member && !ok {
		d.Add(problem.NotMember, self, "node %s is not an active member of a cluster yet: it waits for its record from the nodes %s", self, slices.Sorted(maps.Keys(d.n.locator.saved())))
	} else if !d.s.Member || node.State == registry.NodeRemoved {
		d.Add(problem.NotMember, self, "node %s is not an active member of a cluster", self)
	}
	if mode := d.n.keys.trust().Mode; mode != cluster.TLSOff && mode != cluster.TLSRequired {
		d.Add(problem.Security, "", "the conversion to TLS is not finished: unless `hawser cluster secure` is running, run it again")
	}
	for _, key := range obsoleteKeys(d.r) {
		d.Add(problem.Security, "", "the key of removed node %s stays valid until that node has left every group", key.ID)
	}
}

// maintenances reports the planned outages, before the problems that they explain.
func (d *diagnosis) maintenances() {
	for _, m := range d.r.Maintenances() {
		node, _ := d.r.Node(m.Node)
		until := time.Unix(0, int64(m.Until())).UTC().Format(time.RFC3339)
		switch {
		case m.Node == "":
			d.Add(problem.PoweredDown, "", "the cluster was powered down, and waits up to %v for its nodes: their data is not repaired yet, and their clients keep their locks", m.For)
		case m.Restart:
			d.Add(problem.Restarting, string(m.Node), "node %s is in maintenance for a restart until %s, and is %s", m.Node, until, node.State)
		default:
			d.Add(problem.Maintenance, string(m.Node), "node %s is in maintenance until %s, and is %s", m.Node, until, node.State)
		}
	}
}

func (d *diagnosis) nodes() {
	planned := d.r.Maintenances()
	for _, node := range d.r.Nodes() {
		if cause := d.n.monitor.cause(node.ID); cause != "" {
			kind := problem.NodeSick
			if node.ID == d.s.Self {
				kind = problem.SelfSick
			}
			d.Add(kind, string(node.ID), "node %s is sick: %s", node.ID, cause)
		}
		if crashes := d.n.health.crashes(node.ID); crashes > 0 {
			d.Add(problem.NodeCrashing, string(node.ID), "node %s keeps crashing (%d times in the last few minutes)", node.ID, crashes)
		}
		if _, expected := planned.Of(node.ID); node.State == registry.NodeDown && !expected {
			d.Add(problem.NodeDown, string(node.ID), "node %s is down (since %s)", node.ID, time.Unix(0, int64(node.Since)).UTC().Format(time.RFC3339))
		}
	}
}

func (d *diagnosis) stores() {
	for _, s := range d.s.Stores {
		id := fmt.Sprint(s.ID)
		d.List = append(d.List, s.Problems()...)
		switch record, _ := d.r.Store(s.ID); {
		case record.State == registry.StoreFailed && s.Unverified:
			d.Add(problem.StoreFailed, id, "disk %d on node %s has been reopened, and is up once its copies are checked", s.ID, s.Node)
		case record.State == registry.StoreFailed:
			d.Add(problem.StoreFailed, id, "disk %d on node %s has failed: run `hawser status` there for the cause", s.ID, s.Node)
		case s.Unresponsive != "":
		case !s.Up && d.n.monitor.cause(s.Node) != "":
			d.Add(problem.StoreIdle, id, "disk %d is not in use while node %s is sick", s.ID, s.Node)
		case s.Opening != "":
			d.Add(problem.StoreDown, id, "disk %d is down: node %s has not opened it yet (%s)", s.ID, s.Node, s.Opening)
		case !s.Up && d.t.Up[s.Node] && mayBeOpening(record, d.r.Maintenances(), d.n.Now()):
			d.Add(problem.StoreDown, id, "disk %d is down: node %s has not opened it yet", s.ID, s.Node)
		case !s.Up && d.t.Up[s.Node]:
			d.Add(problem.StoreDown, id, "disk %d is down: it is missing on node %s; run `hawser status` there for the cause", s.ID, s.Node)
		case s.Full:
			d.Add(problem.StoreFull, id, "disk %d on node %s is full: delete files or add disks", s.ID, s.Node)
		}
	}
	if len(d.s.Stores) > 0 && !slices.ContainsFunc(d.s.Stores, func(s StoreStatus) bool { return !s.Full }) {
		d.Add(problem.AllStoresFull, "", "all disks are full")
	}
}

// openingTime is how long a node that has started usually needs to open a store.
const openingTime = 10 * time.Second

// mayBeOpening reports whether it is too early to blame the disk of a store that its node does not report.
func mayBeOpening(s registry.Store, planned registry.Maintenances, now cluster.Time) bool {
	if s.State != registry.StoreDown {
		return true
	}
	m, inMaintenance := planned.Of(s.Node)
	return time.Duration(now-s.Since) < openingTime || inMaintenance && m.Restart && s.Since >= m.Began
}

func (d *diagnosis) addresses() {
	if x := d.t.Disarmed; x != nil {
		d.Add(problem.FailoverDisarmed, string(x.Leader), "node %s leads group 0, but cannot fail addresses over: %s", x.Leader, x.Cause)
	}
	for _, i := range d.r.Identities() {
		if !i.Floating() {
			continue
		}
		addr := i.Addr.String()
		if owner, ok := ownedBy(d.r, i.Addr.Addr()); ok {
			d.Add(problem.AddressConflict, addr, "floating address %s is also a static address of node %s: remove it, or change the node's address", addr, owner)
		}
		switch hook := d.n.health.hookFaults(i.Node)[i.Addr]; {
		case hook == HookUnrouted:
			d.Add(problem.AddressUnrouted, addr, "the takeover hook has not routed address %s to node %s: run `hawser status` there for the cause", addr, i.Node)
		case hook != "" && i.Node != d.s.Self: // the holder reports the cause
			d.Add(problem.HookFailing, addr, "the takeover hook for %s is failing on node %s: run `hawser status` there for the cause", i.Addr.Addr(), i.Node)
		}
		switch s := identityStatus(d.r, i); {
		case s.State == stateUnserved:
			d.Add(problem.AddressUnserved, addr, "no node serves address %s: a node with the nfs role must be up and not draining", addr)
		case s.State == stateTaking && time.Since(s.Since) > slowTakeover:
			d.Add(problem.SlowTakeover, addr, "node %s has been taking over address %s since %s: check that every volume's group has a leader", i.Node, addr, s.Since.Format(time.RFC3339))
		}
	}
}

func (d *diagnosis) group(g GroupStatus) {
	id := fmt.Sprint(g.ID)
	for _, m := range g.Members {
		if m.CatchingUp != "" {
			d.Add(problem.ReplicaBehind, string(m.Node), "node %s does not vote in group %d until it has caught up: %s", m.Node, g.ID, m.CatchingUp)
		}
	}
	if own, err := d.n.Replica(g.ID); err == nil {
		for _, text := range own.Problems() {
			d.Add(problem.ReplicaDiffers, id, "group %d: %s", g.ID, text)
		}
		if at := own.LastPanic(); time.Since(at) < problem.PanicShownFor {
			d.Add(problem.CommandPanicked, string(d.s.Self), "a change to group %d has failed with an internal error on node %s (at %s)",
				g.ID, d.s.Self, at.UTC().Format(time.RFC3339))
		}
	}
	switch {
	case g.Leader != "":
		d.lag(g)
	case d.n.monitor.aside.Load():
		d.List = append(d.List, leaderUnknownToSickNode(d.s.Self, g.ID))
	case g.ID == cluster.ClusterGroup:
		d.Add(problem.NoLeader, id, "group %d has no leader: a quorum of its voters must be up and connected; the node and disk states shown may be stale", g.ID)
	default:
		d.Add(problem.NoLeader, id, "group %d has no leader: a quorum of its voters must be up and connected", g.ID)
		d.advisePoolRecovery(g.ID, lostQuorum(g, d.s.Nodes))
	}
}

// voters reports the groups that survive fewer failures than their nodes allow.
func (d *diagnosis) voters() {
	targets := newVoterTargets(d.r)
	for _, g := range d.s.Groups {
		voters := slices.DeleteFunc(slices.Clone(g.Members), func(m MemberStatus) bool { return !m.Voter })
		known := g.Leader != "" && len(voters) > 0 // a new replica has yet to learn the members
		if missing := targets.missing(g.ID, len(voters)); known && missing > 0 {
			d.Add(problem.VotersMissing, fmt.Sprint(g.ID), "group %d has only %d of its %d voters, so it survives fewer failures",
				g.ID, len(voters), len(voters)+missing)
		}
	}
}

// leaderUnknownToSickNode has the remedy of a sick node, because the healthy nodes have a quorum.
func leaderUnknownToSickNode(self cluster.NodeID, id cluster.GroupID) problem.Problem {
	p := problem.NoLeader.New(fmt.Sprint(id), "this sick node knows no leader of group %d: run `hawser status` on a healthy node", id)
	sick := problem.SelfSick.New(string(self), "")
	p.Remedy, p.Runbook = sick.Remedy, sick.Runbook
	return p
}

// lag reports the replicas of a group that lack entries which other nodes have had for some time. A few large
// entries can take minutes to fetch, so any number counts if the leader has found the node behind.
func (d *diagnosis) lag(g GroupStatus) {
	earlier, furthest := d.n.health.progress.Earlier(g.ID), d.n.health.leader.furthest.Earlier(g.ID)
	for _, m := range g.Members {
		has := d.t.Applied[m.Node][g.ID]
		lag, runs := d.t.lag(m.Node, g.ID, g.Applied)
		late := lag > caughtUp && has+caughtUp < earlier
		if d.t.Behind[m.Node] && has < furthest {
			lag, late = max(lag, furthest-has), true
		}
		switch {
		case !d.t.Up[m.Node], !d.t.reported(m.Node), d.n.monitor.cause(m.Node) != "":
		case !runs:
			d.Add(problem.ReplicaBehind, string(m.Node), "node %s has not started group %d yet", m.Node, g.ID)
		case late:
			d.Add(problem.ReplicaBehind, string(m.Node), "node %s is %d entries behind in group %d and is catching up", m.Node, lag, g.ID)
		}
	}
}

func (d *diagnosis) volumes() {
	for _, f := range d.r.DeferredFences() {
		info, _ := d.r.Volume(f.Volume)
		d.Add(problem.FenceDeferred, info.Title(), "clients of volume %s wait until group %d has a quorum and has fenced the previous front-ends of %v", info.Title(), f.Volume, f.Nodes)
	}
	for _, v := range d.s.Volumes {
		if v.Sets.Lost > 0 {
			d.Add(problem.DataUnavailable, v.Name, "volume %s: %d replica sets have too few members up: their data is unavailable", v.Name, v.Sets.Lost)
		}
		if v.Sets.Degraded > 0 {
			d.Add(problem.DataDegraded, v.Name, "volume %s: %d replica sets have a member down", v.Name, v.Sets.Degraded)
		}
	}
}
