package member

import (
	"context"
	"maps"
	"math"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm/registry"
	"github.com/hawserfs/hawser/cluster/group"
	"github.com/hawserfs/hawser/cluster/member/internal/links"
	"github.com/hawserfs/hawser/cluster/peer"
	"github.com/hawserfs/hawser/internal/wait"
)

// A linkMonitor probes the other nodes and keeps the graph of which nodes can reach which. It
// probes from feature level 6 on; until then all links count as working. Like the monitor, it
// reads only memory, so a hung disk does not look like a broken link.
type linkMonitor struct {
	*env
	local   *nodeFile
	groups  *groupSet
	locator *locator
	monitor *monitor

	started time.Time
	changed wait.Signal // a report has changed
	current atomic.Pointer[linkView]
	settler links.Settler      // for run only
	commits group.CommitProber // for run only

	mu      sync.Mutex
	peers   map[cluster.NodeID]*probedPeer
	reports links.Table
	stalled []cluster.GroupID // see checkCommits
	// These are the latest times of their events.
	updated, resumed, surveyed, idleProbed, lossCounted time.Time
}

// A linkView is the graph, and whether it has been stable for long enough to move anything.
type linkView struct {
	*links.Graph
	settled bool
}

// A probedPeer is another member. linkMonitor.mu guards the fields from addr on.
type probedPeer struct {
	probeNow wait.Signal
	widthNow wait.Signal // starts a full-size probe
	stop     context.CancelFunc

	addr       string // as recorded in group 0
	reach      links.Reach
	width      links.Width
	loss       links.Loss
	idleProbed time.Time // see probeOldestLocked
}

func (p *probedPeer) broken() bool { return p.reach.Broken() || p.width.Narrow() }

func newLinkMonitor(e *env, local *nodeFile, groups *groupSet, l *locator, m *monitor) *linkMonitor {
	lm := &linkMonitor{
		env: e, local: local, groups: groups, locator: l, monitor: m,
		started: time.Now(), changed: wait.NewSignal(), peers: map[cluster.NodeID]*probedPeer{}, reports: links.Table{},
	}
	lm.current.Store(&linkView{Graph: links.NewGraph(nil, nil, links.Report{}, nil)})
	return lm
}

// probeTimeout is the unit of all delays that concern links. It is 1 s by default.
func (e *env) probeTimeout() time.Duration { return max(e.cfg.TakeoverAfter*2/3, time.Second) }

// intervalLocked returns the time between two probes of one node. Beyond five nodes, both this
// time and a node's rate of probes grow with the square root of the cluster's size.
func (lm *linkMonitor) intervalLocked() time.Duration {
	return maxHeartbeatEvery * time.Duration(math.Sqrt(float64(max(len(lm.peers)-1, 1))))
}

// view returns the latest graph.
func (lm *linkMonitor) view() *linkView { return lm.current.Load() }

// run keeps the view current until the node stops. It calls act with each new one.
func (lm *linkMonitor) run(act func(*linkView)) {
	for {
		select {
		case <-wait.Tick(maxHeartbeatEvery):
		case <-lm.changed:
		case <-lm.ctx.Done():
			return
		}
		zero, err := lm.groups.group0()
		latest := lm.monitor.latest.Load()
		if err != nil || latest == nil || lm.local.Level() < cluster.Level6 {
			continue
		}
		if members, err := zero.group.Members(); err == nil {
			act(lm.update(latest.nodes, votersOf(members)))
		}
	}
}

// update probes the given nodes from now on, and publishes a new view.
func (lm *linkMonitor) update(nodes []registry.Node, voters []cluster.NodeID) *linkView {
	health, stalled := lm.monitor.health(), lm.checkCommits()
	lm.mu.Lock()
	defer lm.mu.Unlock()
	var ids []cluster.NodeID
	for _, node := range nodes {
		if node.State != registry.NodeRemoved {
			ids = append(ids, node.ID)
			lm.watchLocked(node)
		}
	}
	for id, p := range lm.peers {
		if !slices.Contains(ids, id) {
			p.stop()
			delete(lm.peers, id)
			delete(lm.reports, id)
		}
	}
	now := time.Now()
	if lm.pausedLocked(now) {
		lm.resumed = now
	}
	lm.updated, lm.stalled = now, stalled
	lm.surveyLocked(now)
	v := &linkView{Graph: links.NewGraph(ids, voters, lm.reportLocked(health), lm.reports.Current(now))}
	v.settled = lm.settler.Observe(now, v.Graph, lm.probeTimeout()+lm.intervalLocked()-maxHeartbeatEvery)
	lm.current.Store(v)
	return v
}

// watchLocked makes sure that a node is being probed, unless it is this one.
func (lm *linkMonitor) watchLocked(node registry.Node) {
	if node.ID == lm.cfg.Self {
		return
	}
	if lm.peers[node.ID] == nil {
		ctx, stop := context.WithCancel(lm.ctx)
		p := &probedPeer{probeNow: wait.NewSignal(), widthNow: wait.NewSignal(), stop: stop}
		lm.peers[node.ID] = p
		lm.wg.Go(func() { lm.probeLoop(ctx, node.ID, p) })
		lm.wg.Go(func() { lm.widthLoop(ctx, node.ID, p) })
	}
	lm.peers[node.ID].addr = node.PeerAddr
}

// probeLoop sends small probes to a node until ctx ends.
func (lm *linkMonitor) probeLoop(ctx context.Context, id cluster.NodeID, p *probedPeer) {
	for {
		began := time.Now()
		err := lm.probe(ctx, id, p, nil)
		if ctx.Err() != nil {
			return
		}
		var next <-chan time.Time
		lm.judge(id, p, err, func() { next = lm.recordLocked(p, began, err) })
		select {
		case <-next:
		case <-p.probeNow:
		case <-ctx.Done():
			return
		}
	}
}

// recordLocked records the outcome of a small probe, and returns the timer for the next one.
func (lm *linkMonitor) recordLocked(p *probedPeer, began time.Time, err error) <-chan time.Time {
	record := p.reach.Answered
	if err != nil {
		record = p.reach.Failed
		p.widthNow.Notify() // with TLS, not even a handshake passes a link that loses large packets
	}
	again := record(began, time.Now(), lm.probeTimeout())
	if again {
		p.probeNow.Notify()
	}
	if p.reach.Recovering() {
		return wait.TickFrom(began, maxHeartbeatEvery)
	}
	return wait.TickFrom(began, lm.intervalLocked())
}

func (lm *linkMonitor) addrOf(id cluster.NodeID, p *probedPeer) string {
	if announced, ok := lm.locator.lookup(id); ok {
		return announced
	}
	lm.mu.Lock()
	defer lm.mu.Unlock()
	return p.addr
}

// probe exchanges reports with a node. If via is nil, it uses the connection of all small calls.
func (lm *linkMonitor) probe(ctx context.Context, id cluster.NodeID, p *probedPeer, via *peer.Probe) error {
	ctx, cancel := context.WithTimeout(ctx, lm.probeTimeout())
	defer cancel()
	to := peer.Target{Addr: lm.addrOf(id, p), Service: peer.ServiceMember, Via: via}
	a, err := peer.CallJSON[reply](ctx, lm.cfg.Peer, to, request{Links: lm.message(id)})
	if err != nil {
		return err
	}
	if a.Links == nil || a.Links.Own.Node != id {
		return cluster.EAGAIN.Errorf("another node answers at %s", to.Addr)
	}
	lm.receive(a.Links)
	return nil
}

// judge calls record, which records the outcome of a probe, with mu held. If the link thereby breaks
// or recovers, it announces that at once.
func (lm *linkMonitor) judge(id cluster.NodeID, p *probedPeer, cause error, record func()) {
	lm.mu.Lock()
	before := p.broken()
	record()
	broken := p.broken()
	if broken != before {
		for _, other := range lm.peers {
			other.probeNow.Notify()
		}
		lm.changed.Notify()
	}
	lm.mu.Unlock()
	switch {
	case broken && !before:
		lm.log.Warn("cannot reach another node", "peer", id, "err", cause)
	case before && !broken:
		lm.log.Info("another node is reachable again", "peer", id)
	}
}

// serve answers a probe.
func (lm *linkMonitor) serve(m *links.Message) *links.Message {
	lm.receive(m)
	return lm.message(m.Own.Node)
}

func (lm *linkMonitor) receive(m *links.Message) {
	lm.mu.Lock()
	defer lm.mu.Unlock()
	if p := lm.peers[m.Own.Node]; p != nil {
		lm.heedLocked(p, m.Own)
	}
	// A report must outlast the detection of a broken link, after which others relay it.
	lifetime := 3*lm.probeTimeout() + 2*lm.intervalLocked()
	if lm.reports.Receive(time.Now(), lifetime, *m, func(id cluster.NodeID) bool { return lm.peers[id] != nil }) {
		lm.changed.Notify()
	}
}

// heedLocked acts on what a node's own report says about its link with this one.
func (lm *linkMonitor) heedLocked(p *probedPeer, r links.Report) {
	if r.Resumed {
		p.reach.Excuse()
	}
	if slices.Contains(r.Narrow, lm.cfg.Self) && !p.width.Doubtful() && !slices.Contains(lm.reports[r.Node].Narrow, lm.cfg.Self) {
		lm.probeWidthsLocked()
	}
}

// message returns the reports for a node.
func (lm *linkMonitor) message(to cluster.NodeID) *links.Message {
	health := lm.monitor.health()
	lm.mu.Lock()
	defer lm.mu.Unlock()
	return &links.Message{Own: lm.reportLocked(health), Relayed: lm.reports.RelayTo(time.Now(), to)}
}

func (lm *linkMonitor) reportLocked(health nodeHealth) links.Report {
	r := links.Report{
		Node: lm.cfg.Self, Version: lm.started.UnixNano() + int64(time.Since(lm.started)),
		Sick: health.Sick != "", Abstains: slices.Sorted(maps.Keys(health.CatchingUp)),
	}
	r.Unreachable = lm.peersLocked((*probedPeer).broken)
	if lm.local.Level() < cluster.Level7 {
		return r
	}
	now := time.Now()
	r.Narrow = lm.peersLocked(func(p *probedPeer) bool { return p.width.Narrow() })
	r.Lossy = lm.peersLocked(func(p *probedPeer) bool { return p.loss.Steady() })
	r.Flapping = lm.peersLocked(func(p *probedPeer) bool { return p.reach.Flapping(now) })
	r.Stalled = lm.stalled
	r.Resumed = lm.pausedLocked(now) || now.Sub(lm.resumed) < resumedTimeouts*lm.probeTimeout()
	return r
}

// resumedTimeouts is for how many probe timeouts a node says that it has started or resumed.
const resumedTimeouts = 5

// pausedLocked reports whether the process has not run since the last update.
func (lm *linkMonitor) pausedLocked(now time.Time) bool {
	return now.Sub(lm.updated) > lm.probeTimeout()
}

// peersLocked returns the nodes that match, in order.
func (lm *linkMonitor) peersLocked(match func(*probedPeer) bool) (ids []cluster.NodeID) {
	for id, p := range lm.peers {
		if match(p) {
			ids = append(ids, id)
		}
	}
	slices.Sort(ids)
	return ids
}

// LinkBroken reports whether the link from this node to another is broken. It is false for a node
// that has just started, which the probes may not have reached yet.
func (n *Node) LinkBroken(to cluster.NodeID) bool {
	v := n.links.view()
	return !v.Reaches(n.cfg.Self, to) && !v.Resumed(to)
}

// CutOff returns the running nodes that broken links would keep from taking part in the cluster
// if the node stopped were not running. An empty name asks for those that are cut off now.
func (n *Node) CutOff(stopped cluster.NodeID) []cluster.NodeID {
	if stopped == "" {
		return n.links.view().CutOff()
	}
	return n.links.view().Without(stopped).CutOff()
}
