package member

import (
	"sort"
	"time"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm/registry"
	"github.com/hawserfs/hawser/internal/clientnet"
	"github.com/hawserfs/hawser/internal/slow"
	"github.com/hawserfs/hawser/internal/wait"
)

// A StoreReport is a node's report on one of its stores.
type StoreReport struct {
	UUID     string `json:"uuid"`
	Capacity uint64 `json:"capacity"` // bytes
	Used     uint64 `json:"used"`     // bytes
	Failed   bool   `json:"failed,omitempty"`
	Free     uint64 `json:"free"`           // bytes that it can still store
	Full     bool   `json:"full,omitempty"` // it accepts no more client writes
	// Disk is the class of its disk, or AnyDisk if that is unknown.
	Disk cluster.DiskClass `json:"disk,omitempty"`
	// Path is its directory, for display only.
	Path string `json:"path,omitempty"`
	StoreDevice
	// FileSystem is equal for the stores on one file system, even of different nodes, and 0 if it is unknown.
	FileSystem uint64 `json:"file_system,omitempty"`
	// Cluster is the id of the cluster that has used the store, if any. Only a request to join
	// carries it.
	Cluster string `json:"cluster,omitempty"`
	// Speed is the latest measurement of its disk, which only its own node uses.
	Speed slow.Sample `json:"-"`
	StoreCondition
}

// A StoreDevice identifies the hardware of a store, for display only. A field is empty if it is
// unknown.
type StoreDevice struct {
	Device string `json:"device,omitempty"` // such as /dev/sdb1
	Serial string `json:"serial,omitempty"` // of each disk under the device, separated by commas
}

// A heartbeat is the report that a node sends to the leader of group 0 several times a second.
type heartbeat struct {
	Node        cluster.NodeID             `json:"node"`
	Process     string                     `json:"process,omitempty"` // changes at each start
	Incarnation string                     `json:"incarnation"`
	PeerAddr    string                     `json:"peer"`
	NFSAddr     string                     `json:"nfs"`
	Roles       registry.Roles             `json:"roles"`
	Rack        string                     `json:"rack"`
	Stores      []StoreReport              `json:"stores"`
	Applied     map[cluster.GroupID]uint64 `json:"applied"`
	// FrontEnd says that the node runs an NFS front-end and can be given identities.
	FrontEnd bool `json:"front_end"`
	nodeHealth
	// Stalled says that its disk hangs. Its stores, which may share that disk and would
	// block writers instead of failing, count as down.
	Stalled bool `json:"stalled,omitempty"`
	// Aside says that it is sick and has stepped aside. Its full stores count as down,
	// so that writers use fewer copies instead of failing with ENOSPC.
	Aside bool `json:"aside,omitempty"`
	// Busy says that clients are using files on the node.
	Busy bool `json:"busy,omitempty"`
	// Supported is the highest feature level of its program.
	Supported cluster.Level `json:"supported_level,omitempty"`
	// View asks for a partial table; nil asks for all of it.
	View  *viewRequest `json:"view,omitempty"`
	Hooks HookFaults   `json:"hooks,omitempty"`
	// Pool is the pool in the node's configuration.
	Pool string `json:"pool,omitempty"`
	// Leaderless lists the open volumes whose leader the node does not know.
	Leaderless []cluster.VolumeID `json:"leaderless,omitempty"`
	RDMA       RDMAState          `json:"rdma,omitempty"`
	Clients    clientnet.Report   `json:"clients,omitempty"`
	Speed      speedReport        `json:"speed,omitzero"`
	Findings   findings           `json:"findings,omitzero"`
	// Crashes is the result of Config.Crashes.
	Crashes int `json:"crashes,omitempty"`
}

// A table is the reply of the leader of group 0: its current view of which nodes and stores are
// up.
type table struct {
	Up map[cluster.NodeID]bool `json:"up"`
	// FrontEnds are the nodes whose front-end is up.
	FrontEnds map[cluster.NodeID]bool     `json:"front_ends"`
	Stores    map[cluster.StoreID]storeUp `json:"stores"`
	// Applied holds each node's last reported applied index in each group.
	Applied map[cluster.NodeID]map[cluster.GroupID]uint64 `json:"applied"`
	// Busy says that clients are using files on some node.
	Busy bool `json:"busy,omitempty"`
	// CatchingUp is each node's nodeHealth.CatchingUp, unless that is empty.
	CatchingUp map[cluster.NodeID]map[cluster.GroupID]string `json:"catching_up,omitempty"`
	// Hooks has the nodes with a failing takeover hook, all of them even in a partial table.
	Hooks map[cluster.NodeID]HookFaults `json:"hooks,omitempty"`

	// Leaderless has each node's heartbeat.Leaderless in a cluster with pools, like Hooks in full.
	Leaderless map[cluster.NodeID][]cluster.VolumeID `json:"leaderless,omitempty"`

	// Findings has the nodes with any heartbeat.Findings, like Hooks in full.
	Findings map[cluster.NodeID]findings `json:"findings,omitempty"`

	// Crashes has the nodes with any heartbeat.Crashes until they count as down, like Hooks in full.
	Crashes map[cluster.NodeID]int `json:"crashes,omitempty"`

	// Behind has the front-ends that are still fetching metadata, like Hooks in full. See leadership.lags.
	Behind map[cluster.NodeID]bool `json:"behind,omitempty"`

	// Speeds is in full, like Hooks.
	Speeds speeds `json:"speeds,omitzero"`

	// RDMA has the nodes that are configured for RDMA, also while they are down.
	RDMA map[cluster.NodeID]RDMAState `json:"rdma,omitempty"`

	// Clients has each node's heartbeat.Clients, like Hooks in full, but only while some node has trouble.
	Clients map[cluster.NodeID]clientnet.Report `json:"clients,omitempty"`

	// Disarmed is set while the leader could not fail an address over.
	Disarmed *disarmed `json:"disarmed,omitempty"`

	// Digest is set if the leader can send partial tables. Window lists the nodes whose
	// counters a partial table has.
	Digest uint64           `json:"digest,omitempty"`
	Window []cluster.NodeID `json:"window,omitempty"`
	// ChangedStores says that Stores has only those of a few nodes, and those that have changed since the requester's digest.
	ChangedStores bool `json:"changed_stores,omitempty"`

	// Only the leader has these.
	storesOf map[cluster.NodeID][]cluster.StoreID
	nodes    []cluster.NodeID // the keys of Up, sorted
	earlier  []earlierTable   // the latest is last

	// ownBefore holds this node's applied indexes from before the latest reports in Applied.
	ownBefore map[cluster.GroupID]uint64
	// ownThen holds them for each row of Applied, if rows can be old.
	ownThen map[cluster.NodeID]map[cluster.GroupID]uint64
	// unreachable holds the removed nodes that failed a probe.
	unreachable map[cluster.NodeID]bool
}

// disarmed says why the leader of group 0 could not fail an address over.
type disarmed struct {
	Leader cluster.NodeID `json:"leader"`
	Cause  string         `json:"cause"`
}

// storeUp is the soft state of a store.
type storeUp struct {
	Up         bool   `json:"up"`
	Capacity   uint64 `json:"capacity"`
	Used       uint64 `json:"used"`
	Free       uint64 `json:"free"`
	Full       bool   `json:"full,omitempty"`
	Path       string `json:"path,omitempty"`
	Bypassed   bool   `json:"bypassed,omitempty"`    // see StoreView
	FileSystem uint64 `json:"file_system,omitempty"` // see StoreReport
	StoreDevice
	StoreCondition
}

// watcher is the leader's view of the nodes' health. It reads no clock; callers pass the time.
type watcher struct {
	suspectAfter, downAfter time.Duration
	nodes                   map[cluster.NodeID]*watched
}

type watched struct {
	last time.Time
	beat heartbeat
	seen bool   // a heartbeat has arrived since this node became the leader
	over string // the node's latest process that is known to have exited

	// front is the time of the last heartbeat that reported a front-end. ready is the time since
	// which the front-end has been up without interruption, or zero if it is not up.
	front, ready time.Time
	// yielded is the value of ready when an address last left the node. See place.yielded.
	yielded time.Time
	// setback is when the node was last seen to be unfit for addresses. setbacks counts how often that has
	// happened since the node last worked for the longest probation.
	setback  time.Time
	setbacks int
	// behind is the verdict of leadership.lags on the latest heartbeat, and lagged is when it was last true.
	behind bool
	lagged time.Time
}

// probation is how long a node must work after a setback before failback gives it addresses. It grows with
// each further setback, so a node that fails at any shorter interval than Max soon gets none.
var probation = wait.Backoff{First: steadyAfter, Max: time.Hour, Factor: 4}

// setBack records that the node is unfit for addresses. Setbacks within steadyAfter count as one, because
// no address has failed back between them.
func (n *watched) setBack(now time.Time) {
	if worked := now.Sub(n.setback); worked >= probation.Max {
		n.setbacks = 1
	} else if worked >= steadyAfter {
		n.setbacks++
	}
	n.setback = now
}

func newWatcher(suspectAfter, downAfter time.Duration) *watcher {
	return &watcher{suspectAfter: suspectAfter, downAfter: downAfter, nodes: map[cluster.NodeID]*watched{}}
}

// reset forgets all heartbeats when this node becomes the leader, so that each node gets a full
// timeout.
func (w *watcher) reset() { clear(w.nodes) }

// record records a heartbeat.
func (w *watcher) record(now time.Time, b heartbeat) {
	n := w.node(now, b.Node)
	if b.Process != "" && b.Process == n.over {
		return // it was in flight when the process exited
	}
	if !b.FrontEnd {
		n.ready = time.Time{}
	} else {
		if n.ready.IsZero() || now.Sub(n.front) > w.suspectAfter {
			n.ready = now
		}
		n.front = now
	}
	if !n.ready.IsZero() && (b.RDMA == RDMAFailing || n.beat.RDMA == RDMAFailing || b.Clients.Suspect()) {
		n.ready = now // it is not steady, so addresses do not follow a flapping port
	}
	if b.Sick != "" {
		n.ready = time.Time{} // it may keep addresses, but gets no more
	}
	if b.Process != n.beat.Process {
		n.yielded = time.Time{}
	}
	n.last, n.beat, n.seen = now, b, true
}

// ended records that a node's process has exited, so that its front-end counts as lost at once.
// It accepts only the process that sent the latest heartbeat, or that was the previous leader.
// Any other may have a successor that is answering clients.
func (w *watcher) ended(q endedRequest) bool {
	n := w.nodes[q.Node]
	if n == nil || q.Process == "" || n.beat.Process != q.Process || n.over == q.Process {
		return false
	}
	n.over, n.front, n.ready = q.Process, time.Time{}, time.Time{}
	return true
}

// missed backdates a former leader's last heartbeat to at, after which none can have been
// acknowledged. process is the id of the process that led, if it is known.
func (w *watcher) missed(now time.Time, id cluster.NodeID, process string, at time.Time) {
	if n := w.node(now, id); !n.seen && !at.After(n.front) {
		n.last, n.front, n.beat.Process = at, at, process
	}
}

// slept excludes a pause of this process from all timeouts, because the heartbeats that were
// sent meanwhile have yet to be received.
func (w *watcher) slept(now time.Time, gap time.Duration) {
	later := func(t time.Time) time.Time {
		if t = t.Add(gap); t.After(now) {
			return now
		}
		return t
	}
	for _, n := range w.nodes {
		n.last, n.front = later(n.last), later(n.front)
	}
}

// place returns a node's eligibility for floating addresses. The node is lost if it has reported
// no front-end for takeoverAfter.
func (w *watcher) place(now time.Time, id cluster.NodeID, takeoverAfter, steadyAfter time.Duration) place {
	n := w.node(now, id)
	silent := now.Sub(n.front)
	ready := n.seen && !n.ready.IsZero() && silent <= takeoverAfter/2
	steady := ready && now.Sub(n.ready) >= steadyAfter
	return place{id: id, ready: ready, lost: silent > takeoverAfter, steady: steady, behind: n.behind, rdma: n.beat.RDMA, clients: n.beat.Clients}
}

func (w *watcher) node(now time.Time, id cluster.NodeID) *watched {
	n := w.nodes[id]
	if n == nil {
		n = &watched{last: now, front: now, setback: now}
		w.nodes[id] = n
	}
	return n
}

// A verdict is a change of a node's state that the leader should commit.
type verdict struct {
	node cluster.NodeID
	up   bool
}

// judge compares the heartbeats with the states in group 0, and returns the changes.
func (w *watcher) judge(now time.Time, agreedUp map[cluster.NodeID]bool) []verdict {
	var out []verdict
	for id, up := range agreedUp {
		n := w.node(now, id)
		switch silent := now.Sub(n.last); {
		case up && silent > w.downAfter:
			out = append(out, verdict{node: id})
		case !up && n.seen && silent < w.suspectAfter:
			out = append(out, verdict{node: id, up: true})
		}
	}
	sort.Slice(out, func(i, j int) bool { return out[i].node < out[j].node })
	return out
}

// up reports whether a node has sent a recent heartbeat. Placement relies on this.
func (w *watcher) up(now time.Time, id cluster.NodeID) bool {
	n := w.nodes[id]
	return n == nil || now.Sub(n.last) <= w.suspectAfter
}
