package member

import (
	"encoding/hex"
	"fmt"
	"maps"
	"time"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm/registry"
	"github.com/hawserfs/hawser/cluster/fsm/volume"
	"github.com/hawserfs/hawser/cluster/group"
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
	// Identities are the floating addresses and the nodes' own.
	Identities []IdentityStatus `json:"identities,omitempty"`
	// PeerTLS is this node's cluster.TLSMode: "off" in an open cluster, "required" in a secure one.
	PeerTLS string `json:"peer_tls,omitempty"`
	// Problems says in a sentence each what is not as it should be.
	Problems []string `json:"problems"`
}

// A NodeStatus is a node.
type NodeStatus struct {
	ID       cluster.NodeID `json:"id"`
	PeerAddr string         `json:"peer_addr"`
	NFSAddr  string         `json:"nfs_addr"`
	Roles    string         `json:"roles"`
	Rack     string         `json:"rack,omitempty"`
	State    string         `json:"state"`
	Since    time.Time      `json:"since"`
	Draining bool           `json:"draining,omitempty"`  // it gets no floating address
	FrontEnd bool           `json:"front_end,omitempty"` // as far as the leader has heard
	// Sick is the reason why the node cannot append, apply or serve; empty if it can.
	// A sick node still sends heartbeats, so its State stays "up".
	Sick string `json:"sick,omitempty"`
}

// An IdentityStatus is a floating address, or a node's own addresses.
type IdentityStatus struct {
	ID      cluster.IdentityID `json:"id"`
	Address string             `json:"address,omitempty"` // with the prefix's length; empty: those of node Home
	Group   string             `json:"group,omitempty"`
	Home    cluster.NodeID     `json:"home,omitempty"`
	Node    cluster.NodeID     `json:"node,omitempty"` // that serves it
	State   string             `json:"state"`          // serving, taking over, unserved or removing
	Since   time.Time          `json:"since"`          // of the epoch
	Epoch   uint32             `json:"epoch"`
	Clients int                `json:"clients"`
	Hook    HookFault          `json:"hook,omitempty"`
}

// A StoreStatus is a store: a disk of a node.
type StoreStatus struct {
	ID       cluster.StoreID `json:"id"`
	Node     cluster.NodeID  `json:"node"`
	UUID     string          `json:"uuid"`
	State    string          `json:"state"`
	Capacity uint64          `json:"capacity"` // bytes
	Used     uint64          `json:"used"`     // bytes, by blobs that are there
	Free     uint64          `json:"free"`     // bytes that it could still take
	Up       bool            `json:"-"`
	Full     bool            `json:"full,omitempty"` // it takes no more of what clients write
	Disk     string          `json:"disk,omitempty"` // class of its disk: ssd or hdd; empty: not known
	Path     string          `json:"path,omitempty"` // directory on its node; empty: not known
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

// A MemberStatus is a node's part in a group.
type MemberStatus struct {
	Node    cluster.NodeID `json:"node"`
	Voter   bool           `json:"voter"`
	Applied uint64         `json:"applied"` // as it said last
	// CatchingUp is the reason why the member does not vote until it has caught up; usually empty.
	CatchingUp string `json:"catching_up,omitempty"`
}

// A VolumeStatus is a volume. Its class is its root's.
type VolumeStatus struct {
	ID          cluster.VolumeID `json:"id"`
	Name        string           `json:"name"`
	Consistency string           `json:"consistency"`
	Copies      uint8            `json:"copies"`
	Code        string           `json:"ec,omitempty"`   // empty: copies only
	Disk        string           `json:"disk,omitempty"` // empty: any
	Unit        string           `json:"unit,omitempty"` // stripe unit; empty: none
	Files       uint64           `json:"files"`
	Bytes       uint64           `json:"bytes"` // of data, one copy counted
	Sets        SetsStatus       `json:"replica_sets"`
	MinCopies   uint8            `json:"min_copies,omitempty"` // 0: the default
}

// SetsStatus counts a volume's replica sets by health. Those that hold no data
// are healthy: their members don't matter to anyone.
type SetsStatus struct {
	Healthy  int `json:"healthy"`  // all members up
	Degraded int `json:"degraded"` // some member down
	Lost     int `json:"lost"`     // no member up, or fewer than it takes shards of a code
	Reduced  int `json:"reduced"`  // hold data with fewer members than copies are asked for
	Moving   int `json:"moving"`   // hold data and are read-only, while a member is exchanged
}

// Status returns the cluster as this node sees it. It asks no other node, so
// that it answers also when there is no majority.
func (n *Node) Status() Status {
	s := Status{Self: n.cfg.Self, Member: n.Member(), Problems: []string{}}
	zero, err := n.groups.group0()
	if err != nil {
		s.Problems = append(s.Problems, err.Error())
		return s
	}
	problem := func(format string, args ...any) { s.Problems = append(s.Problems, fmt.Sprintf(format, args...)) }
	if err := n.LeftOutBy(); err != nil {
		problem("%v", err)
	}
	r := registry.View{Reader: zero.machine.Reader()}
	c, _ := r.Cluster()
	s.UUID, s.Name = c.ID(), c.Name
	mode := n.keys.trust().Mode
	s.PeerTLS = mode.String()
	if mode != cluster.TLSOff && mode != cluster.TLSRequired {
		problem("the conversion to TLS is not finished: unless `hawser cluster secure` is running, run it again")
	}
	for _, key := range obsoleteKeys(r) {
		problem("the key of removed node %s stays valid until that node has left every group", key.ID)
	}
	t := n.health.view()
	// This node knows its own state even without a leader.
	t.CatchingUp = maps.Collect(maps.All(t.CatchingUp))
	t.CatchingUp[n.cfg.Self] = n.monitor.health().CatchingUp
	for _, node := range r.Nodes() {
		s.Nodes = append(s.Nodes, NodeStatus{
			ID: node.ID, PeerAddr: node.PeerAddr, NFSAddr: node.NFSAddr, Roles: node.Roles.String(), Rack: node.Rack,
			State: node.State.String(), Since: time.Unix(0, int64(node.Since)).UTC(),
			Draining: node.Draining, FrontEnd: t.FrontEnds[node.ID],
		})
		if cause := n.monitor.cause(node.ID); cause != "" {
			s.Nodes[len(s.Nodes)-1].Sick = cause
			problem("node %s is sick: %s", node.ID, cause)
		}
		if node.State == registry.NodeDown {
			problem("node %s is down (since %s)", node.ID, time.Unix(0, int64(node.Since)).UTC().Format(time.RFC3339))
		}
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
		if store.Draining {
			state += ", draining"
		}
		s.Stores = append(s.Stores, StoreStatus{
			Disk: diskName(store.Disk), ID: store.ID, Node: store.Node, UUID: hex.EncodeToString(store.UUID[:]), State: state,
			Capacity: max(soft.Capacity, store.Capacity), Used: soft.Used, Free: soft.Free, Full: soft.Full, Path: soft.Path,
			Up: soft.Up && store.State != registry.StoreFailed,
		})
		switch {
		case store.State == registry.StoreFailed:
			problem("store %d on node %s has failed: replace its disk", store.ID, store.Node)
		case !soft.Up && n.monitor.cause(store.Node) != "":
			problem("store %d is not in use while node %s is sick", store.ID, store.Node)
		case !soft.Up && t.Up[store.Node]:
			problem("store %d is down: its disk is missing on node %s; run `hawser status` there for the cause", store.ID, store.Node)
		case soft.Full:
			problem("store %d on node %s is full: delete files or add disks", store.ID, store.Node)
		}
	}
	for _, i := range r.Identities() {
		is := identityStatus(r, i)
		is.Hook = n.health.hookFaults(i.Node)[i.Addr]
		s.Identities = append(s.Identities, is)
		if !i.Floating() {
			continue
		}
		if owner, ok := ownedBy(r, i.Addr.Addr()); ok {
			problem("floating address %s is also a static address of node %s: remove it, or change the node's address", i.Addr, owner)
		}
		if is.Hook != "" && i.Node != s.Self { // the holder reports the cause
			problem("the takeover hook for %s is failing on node %s: run `hawser status` there for the cause", i.Addr.Addr(), i.Node)
		}
		switch is.State {
		case stateUnserved:
			problem("no node serves address %s: a node with the nfs role must be up and not draining", i.Addr)
		case stateTaking:
			if taking := time.Since(is.Since); taking > slowTakeover {
				problem("node %s has been taking over address %s since %s: check that every volume's group has a leader", i.Node, i.Addr, is.Since.Format(time.RFC3339))
			}
		}
	}
	for _, f := range r.DeferredFences() {
		info, _ := r.Volume(f.Volume)
		problem("clients of volume %s wait until group %d has a quorum and has fenced the previous front-ends of %v", info.Title(), f.Volume, f.Nodes)
	}
	s.Groups = append(s.Groups, groupStatus(zero.group, t))
	for _, v := range n.Volumes() {
		s.Groups = append(s.Groups, groupStatus(v.Group, t))
		s.Volumes = append(s.Volumes, n.volumeStatus(v))
	}
	for _, g := range s.Groups {
		for _, m := range g.Members {
			if m.CatchingUp != "" {
				problem("node %s does not vote in group %d until it has caught up: %s", m.Node, g.ID, m.CatchingUp)
			}
		}
		if own, err := n.Replica(g.ID); err == nil {
			for _, p := range own.Problems() {
				problem("group %d: %s", g.ID, p)
			}
		}
		if g.Leader == "" && n.monitor.aside.Load() {
			problem("this sick node knows no leader of group %d: run `hawser status` on a healthy node", g.ID)
			continue
		}
		if g.Leader == "" {
			what := "a quorum of its voters must be up and connected"
			if g.ID == cluster.ClusterGroup {
				what += "; the node and store states shown may be stale"
			}
			problem("group %d has no leader: %s", g.ID, what)
			continue
		}
		for _, m := range g.Members {
			switch lag, runs := t.lag(m.Node, g.ID, g.Applied); {
			case !t.Up[m.Node], n.monitor.cause(m.Node) != "":
			case !runs:
				problem("node %s has not started group %d yet", m.Node, g.ID)
			case lag > caughtUp:
				problem("node %s is %d entries behind in group %d and is catching up", m.Node, lag, g.ID)
			}
		}
	}
	for _, v := range s.Volumes {
		if v.Sets.Lost > 0 {
			problem("volume %s: %d replica sets have too few members up: their data is unavailable", v.Name, v.Sets.Lost)
		}
		if v.Sets.Degraded > 0 {
			problem("volume %s: %d replica sets have a member down", v.Name, v.Sets.Degraded)
		}
	}
	return s
}

// The states of an identity.
const (
	stateServing  = "serving"
	stateTaking   = "taking over"
	stateUnserved = "unserved"
	stateRemoving = "removing"
)

// slowTakeover is how long a node takes an identity over before it is a problem.
const slowTakeover = 10 * time.Second

func identityStatus(r registry.View, i registry.Identity) IdentityStatus {
	s := IdentityStatus{
		ID: i.ID, Group: i.Group, Home: i.Home, Node: i.Node, State: stateTaking, Since: time.Unix(0, int64(i.Since)).UTC(),
		Epoch: i.Epoch, Clients: r.ClientCount(i.ID),
	}
	if i.Floating() {
		s.Address = i.Addr.String()
	}
	switch {
	case i.Retired:
		s.State = stateRemoving
	case i.Node == "":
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
	if !class.Code.IsZero() {
		out.Code = class.Code.String()
	}
	if class.Disk != cluster.AnyDisk {
		out.Disk = class.Disk.String()
	}
	if class.Unit != cluster.NoUnit {
		out.Unit = class.Unit.String()
	}
	for _, s := range view.ReplicaSets() {
		up := 0
		for _, m := range s.Members {
			if _, ok := n.Addr(m); ok {
				up++
			}
		}
		out.Sets.count(&s, up, view.HasBlobs(s.ID))
	}
	return out
}

// count counts a set of which so many members are up. used says that it has blobs.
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
