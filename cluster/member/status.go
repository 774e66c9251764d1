package member

import (
	"cmp"
	"encoding/hex"
	"maps"
	"time"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm/registry"
	"github.com/hawserfs/hawser/cluster/fsm/volume"
	"github.com/hawserfs/hawser/cluster/group"
	"github.com/hawserfs/hawser/internal/problem"
)

// A Status is the cluster as this node sees it.
type Status struct {
	Self    cluster.NodeID `json:"self"`
	Member  bool           `json:"member"`
	UUID    string         `json:"uuid,omitempty"`
	Name    string         `json:"name,omitempty"`
	Nodes   []NodeStatus   `json:"nodes,omitempty"`
	Stores  []StoreStatus  `json:"stores,omitempty"`
	Groups  []GroupStatus  `json:"groups,omitempty"`
	Volumes []VolumeStatus `json:"volumes,omitempty"`
	// Identities lists the floating addresses and the nodes' static ones.
	Identities []IdentityStatus `json:"identities,omitempty"`
	// PeerTLS is this node's cluster.TLSMode: "off" in an open cluster, "required" in a secure one.
	PeerTLS string `json:"peer_tls,omitempty"`
	// Problems holds the text of each of Details.
	Problems []string `json:"problems"`
	// Details lists what is wrong. Use Report to add to it.
	Details problem.List `json:"problem_details,omitempty"`
}

// A NodeStatus describes a node.
type NodeStatus struct {
	ID       cluster.NodeID `json:"id"`
	PeerAddr string         `json:"peer_addr"`
	NFSAddr  string         `json:"nfs_addr"`
	Roles    string         `json:"roles"`
	Rack     string         `json:"rack,omitempty"`
	Pool     string         `json:"pool,omitempty"` // empty for the default pool
	State    string         `json:"state"`
	Since    time.Time      `json:"since"`
	Draining bool           `json:"draining,omitempty"`  // it gets no floating address
	FrontEnd bool           `json:"front_end,omitempty"` // it is up and on the clients' network, as last reported
	// Sick is the reason why the node cannot append, apply or serve; empty if it can.
	// A sick node still sends heartbeats, so its State stays "up".
	Sick string    `json:"sick,omitempty"`
	RDMA RDMAState `json:"rdma,omitempty"` // as last reported to the leader
	// Slow says that its node.data disk, its CPU or its link is far slower than those of the other nodes.
	Slow bool `json:"slow,omitempty"`
	// Crashes is the number of its recent crashes while it keeps crashing, and otherwise 0.
	Crashes int `json:"crashes,omitempty"`
	// MaintenanceUntil is when its maintenance expires, if it has one.
	MaintenanceUntil time.Time `json:"maintenance_until,omitzero"`
}

// InMaintenance reports whether the node is in maintenance.
func (n NodeStatus) InMaintenance() bool { return !n.MaintenanceUntil.IsZero() }

// An IdentityStatus describes a floating address, or a node's static addresses.
type IdentityStatus struct {
	ID      cluster.IdentityID `json:"id"`
	Address string             `json:"address,omitempty"` // with its prefix length; empty for the static addresses of Home
	Group   string             `json:"group,omitempty"`
	Pool    string             `json:"pool,omitempty"` // empty for the default pool
	Home    cluster.NodeID     `json:"home,omitempty"`
	Node    cluster.NodeID     `json:"node,omitempty"` // the node that serves it
	State   string             `json:"state"`          // serving, taking over, unserved or removing
	Since   time.Time          `json:"since"`          // start of the epoch
	Epoch   uint32             `json:"epoch"`
	Clients int                `json:"clients"`
	Hook    HookFault          `json:"hook,omitempty"`
	// Connections counts the TCP connections of a floating address, as last reported to this
	// node. Unlike Clients, it covers NFSv3.
	Connections int `json:"connections,omitempty"`
}

// A StoreStatus describes a store, which is one disk of a node.
type StoreStatus struct {
	ID       cluster.StoreID `json:"id"`
	Node     cluster.NodeID  `json:"node"`
	UUID     string          `json:"uuid"`
	State    string          `json:"state"`
	Capacity uint64          `json:"capacity"` // bytes
	Used     uint64          `json:"used"`     // bytes of stored blobs
	Free     uint64          `json:"free"`     // bytes that it can still store
	Up       bool            `json:"-"`
	Full     bool            `json:"full,omitempty"` // it accepts no more client writes
	Disk     string          `json:"disk,omitempty"` // ssd or hdd; empty if unknown
	Path     string          `json:"path,omitempty"` // directory on its node; empty if unknown
	StoreDevice
	StoreCondition
}

// A GroupStatus is a Raft group as its member on this node sees it.
type GroupStatus struct {
	ID      cluster.GroupID `json:"id"`
	Leader  cluster.NodeID  `json:"leader"`
	Role    string          `json:"role"` // of this node
	Term    uint64          `json:"term"`
	Applied uint64          `json:"applied"` // on this node
	Members []MemberStatus  `json:"members"`
}

// A MemberStatus describes one member of a group.
type MemberStatus struct {
	Node    cluster.NodeID `json:"node"`
	Voter   bool           `json:"voter"`
	Applied uint64         `json:"applied"` // as last reported
	// CatchingUp is the reason why the member does not vote until it has caught up; usually empty.
	CatchingUp string `json:"catching_up,omitempty"`
}

// A VolumeStatus describes a volume. The class is that of its root directory.
type VolumeStatus struct {
	ID          cluster.VolumeID `json:"id"`
	Name        string           `json:"name"`
	Consistency string           `json:"consistency"`
	Copies      uint8            `json:"copies"`
	Code        string           `json:"ec,omitempty"`   // empty without erasure coding
	Disk        string           `json:"disk,omitempty"` // empty for any class of disk
	Unit        string           `json:"unit,omitempty"` // stripe unit, if any
	Files       uint64           `json:"files"`
	Bytes       uint64           `json:"bytes"` // bytes of data, counting one copy
	Sets        SetsStatus       `json:"replica_sets"`
	MinCopies   uint8            `json:"min_copies,omitempty"` // 0 for the default
	Pool        string           `json:"pool,omitempty"`       // empty for the default pool
	MovingTo    string           `json:"moving_to,omitempty"`  // the target of a move in progress; "default" for the default pool

	// Capacity and Available are the bytes of files of the volume's class that the disks can hold in all,
	// and can still take. Volumes share that space. Node.Status leaves them zero, for the server to set.
	Capacity  uint64 `json:"capacity,omitempty"`
	Available uint64 `json:"available,omitempty"`
}

// SetsStatus counts a volume's replica sets by health. A set without data counts as healthy
// whatever the state of its members.
type SetsStatus struct {
	Healthy  int `json:"healthy"`  // all members up
	Degraded int `json:"degraded"` // some member down
	Lost     int `json:"lost"`     // no member up, or too few shards to decode
	Reduced  int `json:"reduced"`  // hold data on fewer members than the requested copies
	Moving   int `json:"moving"`   // hold data and are read-only while a member is replaced
}

// Status returns the cluster as this node sees it. It asks no other node, so it also works
// without a quorum.
func (n *Node) Status() Status {
	s := Status{Self: n.cfg.Self, Member: n.Member(), Problems: []string{}}
	exclusion, excluded := n.locator.exclusion()
	zero, err := n.groups.group0()
	if err != nil {
		s.Report(cmp.Or(exclusion, problem.NotMember.New(string(s.Self), "%v", err)))
		return s
	}
	r := registry.View{Reader: zero.machine.Reader()}
	c, _ := r.Cluster()
	s.UUID, s.Name = c.ID(), c.Name
	s.PeerTLS = n.keys.trust().Mode.String()
	t := n.health.view()
	// This node knows its own state even without a leader.
	t.CatchingUp = maps.Collect(maps.All(t.CatchingUp))
	t.CatchingUp[n.cfg.Self] = n.monitor.health().CatchingUp
	planned := r.Maintenances()
	for _, node := range r.Nodes() {
		var until time.Time
		if m, ok := planned.Of(node.ID); ok {
			until = time.Unix(0, int64(m.Until())).UTC()
		}
		s.Nodes = append(s.Nodes, NodeStatus{
			ID: node.ID, PeerAddr: node.PeerAddr, NFSAddr: node.NFSAddr, Roles: node.Roles.String(), Rack: node.Rack, Pool: node.Pool,
			State: node.State.String(), Since: time.Unix(0, int64(node.Since)).UTC(),
			FrontEnd: t.FrontEnds[node.ID] && t.usable(node.ID),
			Draining: node.Draining, Sick: n.monitor.cause(node.ID), RDMA: t.RDMA[node.ID], MaintenanceUntil: until,
			Crashes: n.health.crashes(node.ID), Slow: t.Speeds.slowNode(node.ID),
		})
	}
	for _, store := range r.Stores() {
		if node, ok := r.Node(store.Node); store.State == registry.StoreRemoved || ok && node.State == registry.NodeRemoved {
			continue
		}
		soft := t.Stores[store.ID]
		state := store.State.String()
		if store.State != registry.StoreFailed && !soft.Up {
			state = "down"
		}
		if !t.Up[store.Node] {
			soft.StoreCondition = StoreCondition{} // its last report is out of date
		}
		if soft.Unresponsive != "" {
			state += ", unresponsive"
		} else if soft.Opening != "" {
			state += ", opening"
		} else if soft.Incomplete {
			state += ", incomplete"
		}
		if _, slow := t.Speeds.slowDisk(store); slow {
			state += ", slow"
		}
		if store.Draining {
			state += ", draining"
		}
		s.Stores = append(s.Stores, StoreStatus{
			Disk: diskName(store.Disk), ID: store.ID, Node: store.Node, UUID: hex.EncodeToString(store.UUID[:]), State: state,
			Capacity: max(soft.Capacity, store.Capacity), Used: soft.Used, Free: soft.Free, Full: soft.Full, Path: soft.Path,
			Up: soft.Up && store.State != registry.StoreFailed, StoreDevice: soft.StoreDevice, StoreCondition: soft.StoreCondition,
		})
	}
	for _, i := range r.Identities() {
		is := identityStatus(r, i)
		is.Connections = len(n.Conns(i.ID))
		is.Hook = n.health.hookFaults(i.Node)[i.Addr]
		s.Identities = append(s.Identities, is)
	}
	s.Groups = append(s.Groups, groupStatus(zero.group, t))
	for _, v := range n.Volumes() {
		s.Groups = append(s.Groups, groupStatus(v.Group, t))
		s.Volumes = append(s.Volumes, n.volumeStatus(v))
	}
	if excluded {
		s.Report(exclusion)
		return s
	}
	s.Report(n.diagnose(&s, r, t)...)
	return s
}

// The states of an identity.
const (
	stateServing  = "serving"
	stateTaking   = "taking over"
	stateUnserved = "unserved"
	stateRemoving = "removing"
)

func identityStatus(r registry.View, i registry.Identity) IdentityStatus {
	s := IdentityStatus{
		ID: i.ID, Group: i.Group, Home: i.Home, Node: i.Node, State: stateTaking, Since: time.Unix(0, int64(i.Since)).UTC(),
		Epoch: i.Epoch, Clients: r.ClientCount(i.ID), Pool: r.IdentityPool(i),
	}
	if i.Floating() {
		s.Address = i.Addr.String()
	}
	// An address stays with a node that is down if no other node of its pool can take it.
	switch holder, _ := r.Node(i.Node); {
	case i.Retired:
		s.State = stateRemoving
	case i.Node == "", i.Floating() && holder.ID != "" && holder.State == registry.NodeDown:
		s.State = stateUnserved
	case i.Serving:
		s.State = stateServing
	}
	return s
}

func groupStatus(g *group.Group, t table) GroupStatus {
	st := g.Stats()
	out := GroupStatus{ID: st.ID, Leader: st.Leader, Role: string(st.Role), Term: st.Term, Applied: st.Applied}
	for _, m := range st.Members {
		out.Members = append(out.Members, MemberStatus{Node: m.ID, Voter: m.Voter, Applied: t.Applied[m.ID][st.ID], CatchingUp: t.CatchingUp[m.ID][st.ID]})
	}
	return out
}

func (n *Node) volumeStatus(v *Volume) VolumeStatus {
	view := v.View()
	usage, class := view.Usage(), v.Class()
	out := VolumeStatus{
		ID: v.Info.ID, Name: v.Name(), Consistency: class.Consistency.String(), Copies: class.Copies, MinCopies: class.MinCopies,
		Files: usage.Inodes, Bytes: usage.Bytes,
	}
	record := v.Record()
	if out.Pool = record.Pool; record.Move.Phase != registry.MoveNone {
		out.MovingTo = registry.PoolTitle(record.Move.To)
	}
	if !class.Code.IsZero() {
		out.Code = class.Code.String()
	}
	if class.Disk != cluster.AnyDisk {
		out.Disk = class.Disk.String()
	}
	if class.Unit != cluster.NoUnit {
		out.Unit = class.Unit.String()
	}
	for _, s := range view.SetGroups() {
		up := 0
		for _, m := range s.Members {
			if _, ok := n.Addr(m); ok {
				up++
			}
		}
		for range s.IDs {
			out.Sets.count(&s.ReplicaSet, up, s.Used)
		}
	}
	return out
}

// count adds a set that has up members available. used says whether it holds blobs.
func (c *SetsStatus) count(s *volume.ReplicaSet, up int, used bool) {
	switch {
	case up == len(s.Members) || !used:
		c.Healthy++
	case up < s.Code.Takes():
		c.Lost++
	default:
		c.Degraded++
	}
	if used && len(s.Members) < int(s.Copies) {
		c.Reduced++
	}
	if used && s.State == volume.ReadOnly {
		c.Moving++
	}
}
