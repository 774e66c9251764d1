package impact

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm/registry"
	"github.com/hawserfs/hawser/cluster/fsm/volume"
	"github.com/hawserfs/hawser/cluster/member"
	"github.com/hawserfs/hawser/cmd/hawser/internal/parts/replication"
	"github.com/hawserfs/hawser/datastore/repair"
	"github.com/hawserfs/hawser/internal/problem"
)

// A Layout is a cluster as it would be if all its nodes and disks worked. Its weaknesses last until
// hardware or classes change, and the cluster works meanwhile, so they are advice and not health problems.
type Layout struct{ whole Cluster }

// HasDomains reports whether some nodes are in several racks or pools. Otherwise their Layout has no advice.
func HasDomains(nodes []member.NodeStatus) bool {
	return len(racksOf(nodes)) > 1 || len(poolsOf(nodes)) > 1
}

func racksOf(nodes []member.NodeStatus) []string {
	racks := distinct(nodes, func(n member.NodeStatus) string { return n.Rack })
	return slices.DeleteFunc(racks, func(name string) bool { return name == "" })
}

func poolsOf(nodes []member.NodeStatus) []string {
	return distinct(nodes, func(n member.NodeStatus) string { return n.Pool })
}

func distinct(nodes []member.NodeStatus, key func(member.NodeStatus) string) []string {
	found := names{}
	for _, n := range nodes {
		if !isRemoved(n) {
			found[key(n)] = true
		}
	}
	return found.sorted()
}

func hasRole(n member.NodeStatus, role string) bool {
	return slices.Contains(strings.Split(n.Roles, ","), role)
}

// NewLayout returns the layout of a cluster, still without the data of any volume.
func NewLayout(s member.Status, stores []repair.Store) *Layout {
	c := Cluster{Status: member.Status{Volumes: s.Volumes, Identities: s.Identities}, Stores: map[cluster.StoreID]member.StoreView{}}
	for _, n := range s.Nodes {
		if !isRemoved(n) {
			c.Status.Nodes = append(c.Status.Nodes, member.NodeStatus{ID: n.ID, Rack: n.Rack, Pool: n.Pool, State: "up", FrontEnd: hasRole(n, "nfs"), Draining: n.Draining})
		}
	}
	for _, g := range s.Groups {
		var voters []member.MemberStatus
		for _, m := range g.Members {
			if m.Voter {
				voters = append(voters, member.MemberStatus{Node: m.Node, Voter: true})
			}
		}
		if len(voters) > 0 { // a new replica does not know them yet
			c.Status.Groups = append(c.Status.Groups, member.GroupStatus{ID: g.ID, Members: voters})
		}
	}
	for _, d := range stores {
		c.Stores[d.ID] = member.StoreView{ID: d.ID, Node: d.Node, Disk: d.Disk, Up: true, Lost: d.Removed, Draining: d.Draining}
	}
	return &Layout{whole: c}
}

// AddVolume adds the replica sets of a volume that hold data, and the sets and the writes of its root's class.
func (l *Layout) AddVolume(v *member.Volume) {
	record := v.Record()
	if record.State != registry.VolumeLive || len(l.whole.Stores) == 0 {
		return
	}
	name, root := v.Name(), v.Class()
	for _, g := range v.View().SetGroups() {
		s := setOf(name, record.Pool, g)
		open := g.State == volume.Writable && !g.Closed
		if g.Used || open && s.usedBy(root) {
			l.addSet(s)
		}
	}
	l.whole.Policies = append(l.whole.Policies, Policy{Volume: name, Replication: root.Replication()})
}

// addSet skips a reduced set, whose data is reported as under-replicated.
func (l *Layout) addSet(s Set) {
	if len(s.Members) >= int(s.Copies) {
		l.whole.Sets = append(l.whole.Sets, s)
	}
}

// ClassWarning says which racks and other pools a class that is new to a volume would depend on, or returns "".
// Its sets may not exist yet, so it judges by the sets that a plan would make if all stores were up and had room.
func ClassWarning(nodes []member.NodeStatus, stores []repair.Store, v registry.Volume, c cluster.Class) string {
	if !HasDomains(nodes) || len(stores) == 0 {
		return ""
	}
	in := repair.Input{Stores: make([]repair.Store, len(stores)), Disks: []cluster.DiskClass{c.Disk}, Seed: uint64(v.ID)}
	for i, d := range stores {
		in.Stores[i] = repair.Store{
			ID: d.ID, Node: d.Node, Rack: d.Rack, Pool: d.Pool, Disk: d.Disk, Capacity: d.Capacity,
			Up: true, Lost: d.Removed, Removed: d.Removed, Draining: d.Draining,
		}
	}
	if !c.Code.IsZero() {
		in.Codes = []cluster.Code{c.Code}
	}
	l := NewLayout(member.Status{Nodes: nodes}, stores)
	for _, s := range repair.NewPlan(&in).Put {
		if f := (Form{Copies: s.Copies, Code: s.Code, Disk: s.Disk}); f.usedBy(c) {
			l.addSet(Set{Volume: v.Name, Pool: v.Pool, Count: 1, Members: s.Members, Form: f})
		}
	}
	l.whole.Policies = []Policy{{Volume: v.Name, Replication: c.Replication()}}
	return strings.Join(slices.Concat(l.PoolAdvice(), l.RackRisks()), "; ")
}

// names is a set of names.
type names map[string]bool

// maxNames is how many names a sentence lists.
const maxNames = 8

func (n names) sorted() []string { return slices.Sorted(maps.Keys(n)) }

func (n names) join(separator string) string {
	list := n.sorted()
	if len(list) > maxNames+1 {
		list = append(list[:maxNames], fmt.Sprintf("%d others", len(list)-maxNames))
	}
	return strings.Join(list, separator)
}

// An exposure holds the domains whose loss has some effect, and the volumes or addresses that suffer it.
type exposure struct{ domains, victims names }

// exposures has an exposure for each effect.
type exposures[Effect comparable] map[Effect]exposure

func (all exposures[Effect]) add(effect Effect, d Domain, victim string) {
	if _, ok := all[effect]; !ok {
		all[effect] = exposure{domains: names{}, victims: names{}}
	}
	all[effect].domains[d.name] = true
	all[effect].victims[victim] = true
}

// describe returns a sentence for each effect, in a fixed order.
func (all exposures[Effect]) describe(sentence func(effect Effect, domains, victims string) string) (list []string) {
	for effect, e := range all {
		list = append(list, sentence(effect, e.domains.join(" or "), e.victims.join(", ")))
	}
	slices.Sort(list)
	return list
}

// PoolAdvice says which other pools the data of the volumes depends on.
func (l *Layout) PoolAdvice() []string {
	data := exposures[Form]{}
	for _, pool := range poolsOf(l.whole.Status.Nodes) {
		isForeign := func(s Set) bool { return s.Pool != pool }
		if !slices.ContainsFunc(l.whole.Sets, isForeign) {
			continue
		}
		for _, s := range l.whole.Without(Pool(pool)).Unreadable {
			if isForeign(s) {
				data.add(s.Form, Pool(pool), s.Volume)
			}
		}
	}
	return data.describe(describePoolData)
}

// excess says what a domain holds if some data of this form is unreadable without it.
func (f Form) excess() string {
	if f.Code.IsZero() {
		return "all copies of some of it"
	}
	return fmt.Sprintf("more than %d of the %d shards of some of it", f.Code.M, f.Code.Shards())
}

func (f Form) isRedundant() bool { return f.Copies > 1 || !f.Code.IsZero() }

func describePoolData(f Form, pools, volumes string) string {
	reason := "the only copy of some of it"
	if f.isRedundant() {
		share := repair.MaxPoolShare(&repair.Set{Copies: f.Copies, Code: f.Code})
		reason = fmt.Sprintf("%s: they are spread once no pool has over %d%% of the disk capacity, nodes or racks", f.excess(), share)
	}
	return fmt.Sprintf("data with %s in volume %s is unreadable whenever pool %s is down, because that pool holds %s", f.describe(), volumes, pools, reason)
}

// RackRisks says what the loss of each rack would stop. It omits what nobody expects to survive: a cluster
// in a single rack, and data with one copy.
func (l *Layout) RackRisks() []string {
	racks := racksOf(l.whole.Status.Nodes)
	if len(racks) < 2 {
		return nil
	}
	volumes := map[cluster.GroupID]string{}
	for _, v := range l.whole.Status.Volumes {
		volumes[v.ID] = v.Name
	}
	services, data, writes := exposures[service]{}, exposures[Form]{}, exposures[cluster.Replication]{}
	for _, name := range racks {
		rack := Rack(name)
		o := l.whole.Without(rack)
		for _, q := range o.Quorums {
			if q.Group == cluster.ClusterGroup { // it comes first, and the volumes stop with it
				services.add(clusterQuorum, rack, "")
				break
			}
			services.add(volumeQuorum, rack, volumes[q.Group])
		}
		for _, a := range o.Addresses {
			services.add(floatingAddress, rack, a.Address)
		}
		for _, s := range o.Unreadable {
			if s.isRedundant() {
				data.add(s.Form, rack, s.Volume)
			}
		}
		for _, w := range o.Writes {
			writes.add(w.Replication, rack, w.Volume)
		}
	}
	return slices.Concat(services.describe(describeRackService), data.describe(describeRackData), writes.describe(describeRackWrites))
}

// A service is something that needs nodes, and not disks.
type service int

const (
	clusterQuorum service = iota
	volumeQuorum
	floatingAddress
)

func describeRackService(s service, racks, victims string) string {
	const spread = "a quorum survives only with at most two of five voters, or one of three, in each rack"
	switch s {
	case clusterQuorum:
		return fmt.Sprintf("the whole cluster stops whenever rack %s is down, because group 0 loses its quorum: %s", racks, spread)
	case volumeQuorum:
		return fmt.Sprintf("volume %s stops whenever rack %s is down, because its group loses its quorum: %s", victims, racks, spread)
	default:
		return fmt.Sprintf("address %s is unavailable whenever rack %s is down, because no node in another rack can serve it", victims, racks)
	}
}

func describeRackData(f Form, racks, volumes string) string {
	needed := 2
	if !f.Code.IsZero() {
		needed = (f.Code.Shards() + int(f.Code.M) - 1) / int(f.Code.M)
	}
	return fmt.Sprintf("data with %s in volume %s is unreadable whenever rack %s is down, because that rack holds %s: this class needs %d racks with equal numbers of nodes and disks",
		f.describe(), volumes, racks, f.excess(), needed)
}

func describeRackWrites(r cluster.Replication, racks, volumes string) string {
	return fmt.Sprintf("writes with %s in volume %s wait whenever rack %s is down, because the other racks have too few disks for min_copies",
		replication.Describe(r), volumes, racks)
}

// ReportLostRacks replaces the problems of the nodes of a lost rack by one problem that names the rack. Without a
// quorum no node is declared down, so nodes that cannot be reached count too. A single missing node keeps its own problem.
func ReportLostRacks(s *member.Status) {
	for _, rack := range racksOf(s.Nodes) {
		nodes := Rack(rack).Nodes(s.Nodes)
		isAbsence := func(p problem.Problem) bool {
			absent := p.Kind == problem.NodeDown || p.Kind == problem.NodeUnreachable
			return absent && slices.Contains(nodes, cluster.NodeID(p.Subject))
		}
		missing := names{}
		for _, p := range s.Details {
			if isAbsence(p) {
				missing[p.Subject] = true
			}
		}
		// A node that is down for maintenance has no such problem.
		runs := func(n member.NodeStatus) bool { return n.Rack == rack && n.State == "up" && !missing[string(n.ID)] }
		if len(missing) == 0 || slices.Contains(nodes, s.Self) || slices.ContainsFunc(s.Nodes, runs) {
			continue
		}
		first := slices.IndexFunc(s.Details, isAbsence)
		if len(missing) == 1 {
			s.Details[first].Text += fmt.Sprintf("; rack %s has no other running node", rack)
		} else {
			s.Details[first] = problem.RackDown.New(rack, "rack %s is down or cut off: none of its nodes responds (%s)", rack, missing.join(", "))
			s.Details = slices.DeleteFunc(s.Details, isAbsence)
		}
		s.Problems = s.Details.Texts()
	}
}
