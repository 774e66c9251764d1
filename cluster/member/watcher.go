package member

import (
	"sort"
	"time"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm/registry"
)

// A StoreReport is what a node says of one of its stores.
type StoreReport struct {
	UUID     string `json:"uuid"`
	Capacity uint64 `json:"capacity"` // bytes
	Used     uint64 `json:"used"`     // bytes
	Failed   bool   `json:"failed,omitempty"`
	Free     uint64 `json:"free"`           // bytes that it could still take
	Full     bool   `json:"full,omitempty"` // it takes no more of what clients write
	// Disk is the class of its disk; AnyDisk: it is not known.
	Disk cluster.DiskClass `json:"disk,omitempty"`
	// Path is its directory, for display only. Earlier releases omit and ignore it.
	Path string `json:"path,omitempty"`
}

// A heartbeat is what a node tells the leader of group 0 several times a second.
type heartbeat struct {
	Node        cluster.NodeID             `json:"node"`
	Process     string                     `json:"process,omitempty"` // another one after each start
	Incarnation string                     `json:"incarnation"`
	PeerAddr    string                     `json:"peer"`
	NFSAddr     string                     `json:"nfs"`
	Roles       registry.Roles             `json:"roles"`
	Rack        string                     `json:"rack"`
	Stores      []StoreReport              `json:"stores"`
	Applied     map[cluster.GroupID]uint64 `json:"applied"`
	// FrontEnd says that an NFS front-end runs there, which can be given identities.
	FrontEnd bool `json:"front_end"`
	nodeHealth
	// Stalled says that its disk hangs. Its stores, which may share that disk and would
	// block writers instead of failing, count as down.
	Stalled bool `json:"stalled,omitempty"`
	// Aside says that it is sick and has stepped aside. Its full stores count as down,
	// so that writers use fewer copies instead of failing with ENOSPC.
	Aside bool `json:"aside,omitempty"`
	// Busy says that clients work with files there.
	Busy  bool     `json:"busy,omitempty"`
	Knows Features `json:"knows,omitempty"`
	// Supported is the highest feature level of its program; the first release omits it.
	Supported cluster.Level `json:"supported_level,omitempty"`
	// View asks for a partial table; nil asks for all of it.
	View *viewRequest `json:"view,omitempty"`
	// Hooks is sent from feature level 5.
	Hooks HookFaults `json:"hooks,omitempty"`
}

// A table is what the leader of group 0 answers: who is up, as it sees it now.
type table struct {
	Up map[cluster.NodeID]bool `json:"up"`
	// FrontEnds are the nodes whose front-end is up.
	FrontEnds map[cluster.NodeID]bool     `json:"front_ends"`
	Stores    map[cluster.StoreID]storeUp `json:"stores"`
	// Applied is how far each node has each group, as it said last.
	Applied map[cluster.NodeID]map[cluster.GroupID]uint64 `json:"applied"`
	// Busy says that clients work with files, on whichever node.
	Busy bool `json:"busy,omitempty"`
	// CatchingUp is each node's nodeHealth.CatchingUp, unless that is empty.
	CatchingUp map[cluster.NodeID]map[cluster.GroupID]string `json:"catching_up,omitempty"`
	// Know is what all nodes know of.
	Know Features `json:"know,omitempty"`
	// Hooks has the nodes with a failing takeover hook, all of them even in a partial table.
	Hooks map[cluster.NodeID]HookFaults `json:"hooks,omitempty"`

	// Digest is set if the leader can send partial tables. Window lists the nodes whose
	// counters a partial table has.
	Digest uint64           `json:"digest,omitempty"`
	Window []cluster.NodeID `json:"window,omitempty"`

	storesOf map[cluster.NodeID][]cluster.StoreID // on the leader only
	// ownThen holds this node's applied indexes as of each row of Applied, if rows can be old.
	ownThen map[cluster.NodeID]map[cluster.GroupID]uint64
	// unreachable holds the removed nodes that failed a probe.
	unreachable map[cluster.NodeID]bool
}

// storeUp is the soft state of a store.
type storeUp struct {
	Up       bool   `json:"up"`
	Capacity uint64 `json:"capacity"`
	Used     uint64 `json:"used"`
	Free     uint64 `json:"free"`
	Full     bool   `json:"full,omitempty"`
	Path     string `json:"path,omitempty"`
	Bypassed bool   `json:"bypassed,omitempty"` // see StoreView
}

// watcher is the leader's view of the nodes' health. It has no clock: now is
// passed in.
type watcher struct {
	suspectAfter, downAfter time.Duration
	nodes                   map[cluster.NodeID]*watched
}

type watched struct {
	last time.Time
	beat heartbeat
	seen bool   // a heartbeat came since this node leads
	over string // the last of its processes that is known to have ended

	// front is when it was heard to have a front-end, last; ready since when it
	// always was, the zero Time if it does not now.
	front, ready time.Time
}

func newWatcher(suspectAfter, downAfter time.Duration) *watcher {
	return &watcher{suspectAfter: suspectAfter, downAfter: downAfter, nodes: map[cluster.NodeID]*watched{}}
}

// reset forgets all, when this node becomes the leader: each node gets the
// whole time to be heard.
func (w *watcher) reset() { clear(w.nodes) }

// heard takes a heartbeat.
func (w *watcher) heard(now time.Time, b heartbeat) {
	n := w.node(now, b.Node)
	if b.Process != "" && b.Process == n.over {
		return // it was on its way
	}
	if !b.FrontEnd {
		n.ready = time.Time{}
	} else {
		if n.ready.IsZero() || now.Sub(n.front) > w.suspectAfter {
			n.ready = now
		}
		n.front = now
	}
	if b.Sick != "" {
		n.ready = time.Time{} // it may keep addresses, but gets no more
	}
	n.last, n.beat, n.seen = now, b, true
}

// ended notes that nothing of a node's process runs any more: its front-end counts
// as silent for ever. Only of the one that this leader has heard last, or that has
// led before it: any other may have been followed by one that answers clients.
func (w *watcher) ended(q endedRequest) bool {
	n := w.nodes[q.Node]
	if n == nil || q.Process == "" || n.beat.Process != q.Process || n.over == q.Process {
		return false
	}
	n.over, n.front, n.ready = q.Process, time.Time{}, time.Time{}
	return true
}

// missed notes, of a node that no longer leads, that it can't have been
// acknowledged by anyone since at: it is as if it had been heard then. process is
// the one that has led, if it is known.
func (w *watcher) missed(now time.Time, id cluster.NodeID, process string, at time.Time) {
	if n := w.node(now, id); !n.seen && at.Before(n.front) {
		n.last, n.front, n.beat.Process = at, at, process
	}
}

// slept notes that the watcher did not run for as long as gap: what was sent to
// it meanwhile it has yet to hear.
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

// place returns what to think of a node that may serve floating addresses, if
// those of a node are taken that was not heard for takeoverAfter.
func (w *watcher) place(now time.Time, id cluster.NodeID, takeoverAfter, steadyAfter time.Duration) place {
	n := w.node(now, id)
	silent := now.Sub(n.front)
	ready := n.seen && !n.ready.IsZero() && silent <= takeoverAfter/2
	return place{id: id, ready: ready, lost: silent > takeoverAfter, steady: ready && now.Sub(n.ready) >= steadyAfter}
}

func (w *watcher) node(now time.Time, id cluster.NodeID) *watched {
	n := w.nodes[id]
	if n == nil {
		n = &watched{last: now, front: now}
		w.nodes[id] = n
	}
	return n
}

// A verdict is a change of a node's state that the leader should agree on.
type verdict struct {
	node cluster.NodeID
	up   bool
}

// judge compares what was heard with what is agreed on, and returns the changes.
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

// up says whether a node was heard lately: what placement goes by.
func (w *watcher) up(now time.Time, id cluster.NodeID) bool {
	n := w.nodes[id]
	return n == nil || now.Sub(n.last) <= w.suspectAfter
}
