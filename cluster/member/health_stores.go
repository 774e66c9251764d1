package member

import (
	"fmt"
	"slices"
	"time"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm/registry"
	"github.com/hawserfs/hawser/internal/problem"
)

// A StoreCondition is what a store's node knows to be wrong with it, short of a failure.
type StoreCondition struct {
	// Unresponsive is why its disk completes no writes or no reads. It is down meanwhile.
	Unresponsive string `json:"unresponsive,omitempty"`
	// Unverified says that it has been away, and is still being searched for missing copies.
	Unverified bool `json:"unverified,omitempty"`
	// Incomplete says that it lacks copies, which are being restored.
	Incomplete bool `json:"incomplete,omitempty"`
	// Opening says how far its node has come in opening it, or in rebuilding its index. It is down
	// meanwhile, and its report has only a UUID and a path.
	Opening string `json:"opening,omitempty"`
}

// down reports whether the condition keeps the store from serving.
func (c StoreCondition) down() bool { return c.Unresponsive != "" || c.Opening != "" }

// maxOpening is how much longer than for a missing store repair waits for a store that is opening.
// Rebuilding the index of a large hard disk can take days, which is longer than its repair.
const maxOpening = time.Hour

// Problems describes the store's condition.
func (s StoreStatus) Problems() (list problem.List) {
	id := fmt.Sprint(s.ID)
	switch {
	case s.Unresponsive != "":
		list.Add(problem.StoreUnresponsive, id, "disk %d on node %s is not in use while %s is unresponsive: %s", s.ID, s.Node, s.Path, s.Unresponsive)
	case s.Incomplete:
		list.Add(problem.StoreIncomplete, id, "disk %d on node %s lacks copies, as after a return to a snapshot: data is under-replicated until they are restored", s.ID, s.Node)
	}
	return list
}

// storeReports returns the reports for a heartbeat. A member omits the stores of other clusters.
func (hc *health) storeReports() (reports []StoreReport) {
	own := hc.local.get().Cluster
	for _, s := range hc.cfg.Stores() {
		if own == "" && s.down() {
			continue // a join registers only the stores that are up
		}
		if own != "" {
			if s.Cluster != "" && s.Cluster != own {
				continue
			}
			s.Cluster = ""
		}
		reports = append(reports, s)
	}
	return reports
}

// checkStoresFit refuses a joining node whose disks belong to another cluster. That cluster's node
// has probably started without its node.data.
func checkStoresFit(r registry.View, b heartbeat) error {
	c, _ := r.Cluster()
	for _, s := range b.Stores {
		if s.Cluster != "" && s.Cluster != c.ID() {
			return cluster.EEXIST.Errorf("disk %s of node %s holds data of cluster %s, and this is cluster %s: "+
				"if the node's node.data is not mounted, mount it; otherwise list other directories in its node.disks", s.Path, b.Node, s.Cluster, c.ID())
		}
	}
	return nil
}

// A StoreView is the state of a store, as placement and repair need it.
type StoreView struct {
	ID       cluster.StoreID
	Node     cluster.NodeID
	Rack     string
	Pool     string // of its node
	Up       bool   // it is reachable
	Lost     bool   // it or its node has failed, was removed, or has been down too long
	Draining bool   // its data is being moved away
	Full     bool   // it accepts no more client writes
	Capacity uint64
	Used     uint64
	Free     uint64 // bytes that it can still store
	Disk     cluster.DiskClass
	Removed  bool // it, or its node, was removed from the cluster
	// Late says that Up is false only because a heartbeat is overdue: the node has not been declared down.
	Late bool
	// Bypassed says that Up is false only because the store is full and its sick node has
	// stepped aside. It still serves reads and deletes.
	Bypassed bool
	// Excused says that Lost is false only because of a maintenance or a power-down, or because it is opening.
	Excused bool
	// Readable says that it is lost, but still open on a node that is up. It may answer reads.
	Readable bool
	// Awaited says that it has failed, but not for too long to expect its return.
	Awaited bool
	// Slow says that it answers this node far more slowly than other stores do.
	Slow bool
	// GivenUp says that it is Removed, and that nobody expects it back. Reads do not wait for it.
	GivenUp bool
	// Unreported says that the leader has no heartbeat with its space, so Used and Free may be very old.
	Unreported bool
	// FileSystem is StoreReport.FileSystem.
	FileSystem uint64
	StoreCondition
}

// StoreViews implements [Node.StoreViews].
func (hc *health) StoreViews(lostAfter time.Duration) (views []StoreView, ok bool) {
	r, err := hc.groups.Registry()
	if err != nil {
		return nil, false
	}
	t := hc.view()
	if t.Stores == nil {
		return nil, false
	}
	stores := r.Stores()
	views = storeViews(hc.groups.roster(r).nodes, stores, r.Maintenances(), t, hc.Now(), lostAfter)
	for i, s := range stores {
		views[i].Slow = t.Speeds.slowStore(s, hc.cfg.Self)
	}
	return views, true
}

func storeViews(nodes []registry.Node, stores []registry.Store, planned registry.Maintenances, t table, now cluster.Time, lostAfter time.Duration) (views []StoreView) {
	views, of := slices.Grow(views, len(stores)), make(map[cluster.NodeID]registry.Node, len(nodes))
	for _, node := range nodes {
		of[node.ID] = node
	}
	long := func(since cluster.Time) bool { return since != 0 && now-since > cluster.Time(lostAfter) }
	for _, s := range stores {
		node, known := of[s.Node]
		soft, heard := t.Stores[s.ID]
		v := StoreView{
			ID: s.ID, Node: s.Node, Rack: node.Rack, Pool: node.Pool, Draining: s.Draining, Full: soft.Full, Disk: s.Disk,
			Capacity: max(soft.Capacity, s.Capacity), Used: max(soft.Used, s.Used), Free: soft.Free,
			StoreCondition: soft.StoreCondition, FileSystem: soft.FileSystem,
			Removed: !known || node.State == registry.NodeRemoved || s.State == registry.StoreRemoved,
		}
		if soft.Capacity == 0 { // no heartbeat has reported it yet
			v.Free = s.Capacity - min(s.Capacity, s.Used)
			v.Unreported = true
		}
		switch {
		case v.Removed, s.State == registry.StoreFailed:
			v.Lost = true
		case s.State == registry.StoreDown && long(s.Since):
			m, inMaintenance := planned.Of(s.Node)
			maintained := inMaintenance && s.Since >= m.Began // it does not cover an earlier fault
			opened := soft.Up && soft.Capacity > 0            // group 0 is about to record that
			opening := soft.Opening != "" && node.State == registry.NodeUp
			overdue := long(s.Since + cluster.Time(maxOpening))
			v.Excused = maintained || (opening || opened) && !overdue
			v.Lost = !v.Excused
		case node.State == registry.NodeDown && long(node.Since):
			_, inMaintenance := planned.Of(s.Node)
			v.Excused = inMaintenance || planned.PoweredDown(s.Node)
			v.Lost = !v.Excused
		}
		// A recent heartbeat does not override the state in group 0.
		v.Up = !v.Lost && !v.Excused && (!heard || soft.Up)
		v.GivenUp = s.State == registry.StoreRemoved || v.Removed && givenUp(node, nodes, now)
		v.Readable = v.Lost && t.Up[s.Node] && soft.Capacity > 0
		v.Awaited = s.State == registry.StoreFailed && !v.Removed && s.Since != 0 && !long(s.Since)
		v.Bypassed = !v.Lost && soft.Bypassed
		v.Late = !v.Up && !v.Lost && !v.Bypassed && node.State == registry.NodeUp && !t.Up[s.Node]
		views = append(views, v)
	}
	return views
}

// The cluster itself removes nodes that soon join again with their disks: one for its replacement,
// and all but one in a recovery. Their disks are expected back for these times.
const (
	replacementGrace = cluster.Time(30 * time.Second)
	recoveryGrace    = cluster.Time(24 * time.Hour)
)

// givenUp reports whether the disks of a removed node are no longer expected back.
func givenUp(removed registry.Node, nodes []registry.Node, now cluster.Time) bool {
	age := now - removed.Since
	if age > recoveryGrace {
		return true
	}
	survivors := 0
	for _, n := range nodes {
		if n.State != registry.NodeRemoved && n.Joined <= removed.Since {
			survivors++
		}
	}
	return survivors > 1 && age > replacementGrace
}

// diskName returns a disk's class as status shows it, or "" if it is unknown.
func diskName(c cluster.DiskClass) string {
	if c == cluster.AnyDisk {
		return ""
	}
	return c.String()
}
