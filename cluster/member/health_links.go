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
	"github.com/hawserfs/hawser/cluster/group"
	"github.com/hawserfs/hawser/cluster/member/internal/links"
	"github.com/hawserfs/hawser/cluster/peer"
	"github.com/hawserfs/hawser/internal/slow"
	"github.com/hawserfs/hawser/internal/wait"
)

// A linkMonitor probes the other nodes and keeps the graph of which nodes can reach which. Like the monitor, it
// reads only memory, so a hung disk does not look like a broken link.
type linkMonitor struct {
	*env
	groups  *groupSet
	locator *locator
	monitor *monitor

	started time.Time
	changed wait.Signal // a report has changed
	testNow wait.Signal // starts a test of the speed
	current atomic.Pointer[linkView]
	settler links.Settler      // for run only
	commits group.CommitProber // for run only

	mu      sync.Mutex
	roster  *roster
	sparse  bool                           // see health_links_sparse.go
	peers   map[cluster.NodeID]*probedPeer // those that are being probed
	faulty  links.Report                   // has the lists of peers for this node's report
	reports links.Table
	news    []links.Report    // what a sparse monitor relays
	swept   int               // counts the turns of sweepLocked
	stalled []cluster.GroupID // see checkCommits
	// These are the latest times of their events.
	updated, resumed, surveyed, idleProbed, lossCounted, sweptAt time.Time
}

// A linkView is the graph, and whether it has been stable for long enough to move anything.
type linkView struct {
	*links.Graph
	settled bool
}

// A probedPeer is another member. linkMonitor.mu guards the fields from wanted on.
type probedPeer struct {
	probeNow wait.Signal
	widthNow wait.Signal // starts a full-size probe
	stop     context.CancelFunc

	wanted     time.Time // when there was last a reason to probe it
	reach      links.Reach
	width      links.Width
	loss       links.Loss
	path       slow.Path
	idleProbed time.Time // see probeOldestLocked
}

func (p *probedPeer) broken() bool { return p.reach.Broken() || p.width.Narrow() }

// suspect reports whether the link has a fault, or a history that the judgment of one needs.
func (p *probedPeer) suspect(now time.Time) bool {
	return p.reach.Suspect(now) || p.width.Doubtful() || p.loss.Suspect()
}

func newLinkMonitor(e *env, groups *groupSet, l *locator, m *monitor) *linkMonitor {
	lm := &linkMonitor{
		env: e, groups: groups, locator: l, monitor: m, testNow: wait.NewSignal(),
		started: time.Now(), changed: wait.NewSignal(), roster: &roster{}, peers: map[cluster.NodeID]*probedPeer{}, reports: links.Table{},
	}
	lm.current.Store(&linkView{Graph: links.NewGraph(nil, nil, links.Report{}, nil)})
	return lm
}

// probeTimeout is the unit of all delays that concern links. It is 1 s by default.
func (e *env) probeTimeout() time.Duration { return max(e.cfg.TakeoverAfter*2/3, time.Second) }

// intervalLocked returns the time between two probes of one node. Beyond five nodes, both this
// time and a node's rate of probes grow with the square root of the size of the full mesh.
func (lm *linkMonitor) intervalLocked() time.Duration {
	nodes := len(lm.roster.members)
	if lm.sparse {
		nodes = meshNodes
	}
	return maxHeartbeatEvery * time.Duration(math.Sqrt(float64(max(nodes-2, 1))))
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
		if err != nil || latest == nil {
			continue
		}
		if members, err := zero.group.Members(); err == nil {
			act(lm.update(latest.roster, votersOf(members)))
		}
	}
}

// update chooses the nodes to probe, and publishes a new view.
func (lm *linkMonitor) update(ro *roster, voters []cluster.NodeID) *linkView {
	health, stalled := lm.monitor.health(), lm.checkCommits()
	sparse, needed := len(ro.members) > meshNodes, ro.members
	if sparse {
		needed = lm.raftPeers(ro, voters)
	}
	lm.mu.Lock()
	defer lm.mu.Unlock()
	now, graph := time.Now(), lm.view().Graph
	if ro != lm.roster {
		lm.roster, graph = ro, nil
		for id := range lm.reports {
			if !lm.isPeerLocked(id) {
				delete(lm.reports, id)
			}
		}
	}
	lm.setSparseLocked(sparse)
	for _, id := range needed {
		lm.watchLocked(id, now)
	}
	if lm.pausedLocked(now) {
		lm.resumed = now
	}
	lm.updated, lm.stalled = now, stalled
	lm.surveyLocked(now)
	lm.doubtSpeedLocked(voters)
	if sparse {
		lm.watchOthersLocked(voters, now)
	}
	lm.unwatchLocked(now)
	lm.listFaultyLocked(now)
	own := lm.reportLocked(health)
	var others []links.Report
	if sparse {
		lm.news = lm.reports.News(own, lm.runningSince(now))
		own = lm.reports.WithStopped(own, voters, now)
		others = lm.reports.Relevant(own, now)
	} else {
		others = lm.reports.Current(now)
	}
	if graph == nil || !graph.Matches(voters, own, others) {
		graph = links.NewGraph(ro.members, voters, own, others)
	}
	v := &linkView{Graph: graph}
	v.settled = lm.settler.Observe(now, v.Graph, lm.probeTimeout()+lm.intervalLocked()-maxHeartbeatEvery)
	lm.current.Store(v)
	return v
}

// isPeerLocked reports whether a node is another member.
func (lm *linkMonitor) isPeerLocked(id cluster.NodeID) bool {
	_, member := lm.roster.addrs[id]
	return member
}

// watchLocked makes sure that a node is probed for a while. It returns nil unless that is another member.
func (lm *linkMonitor) watchLocked(id cluster.NodeID, now time.Time) *probedPeer {
	p := lm.peers[id]
	if p == nil {
		if !lm.isPeerLocked(id) {
			return nil
		}
		ctx, stop := context.WithCancel(lm.ctx)
		p = &probedPeer{probeNow: wait.NewSignal(), widthNow: wait.NewSignal(), stop: stop}
		if lm.sparse {
			p.idleProbed = now // the links that stay watched come first
		}
		lm.peers[id] = p
		lm.wg.Go(func() { lm.probeLoop(ctx, id, p) })
		lm.wg.Go(func() { lm.widthLoop(ctx, id, p) })
	}
	p.wanted = now
	return p
}

// unwatchLocked stops probing the nodes that have left, and those for which there is no reason any more.
func (lm *linkMonitor) unwatchLocked(now time.Time) {
	for id, p := range lm.peers {
		if !lm.isPeerLocked(id) || now.Sub(p.wanted) > watchedTimeouts*lm.probeTimeout() && !p.suspect(now) {
			p.stop()
			delete(lm.peers, id)
		}
	}
}

// probeLoop sends small probes to a node until ctx ends.
func (lm *linkMonitor) probeLoop(ctx context.Context, id cluster.NodeID, p *probedPeer) {
	for {
		began := time.Now()
		err := lm.probe(ctx, id, nil)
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
	} else {
		p.path.Answered(time.Since(began), time.Duration(lm.monitor.speed.explained.Load()))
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

func (lm *linkMonitor) addrOf(id cluster.NodeID) string {
	if announced, ok := lm.locator.lookup(id); ok {
		return announced
	}
	lm.mu.Lock()
	defer lm.mu.Unlock()
	return lm.roster.addrs[id]
}

// probe exchanges reports with a node. If via is nil, it uses the connection of all small calls.
func (lm *linkMonitor) probe(ctx context.Context, id cluster.NodeID, via *peer.Probe) error {
	ctx, cancel := context.WithTimeout(ctx, lm.probeTimeout())
	defer cancel()
	to := peer.Target{Addr: lm.addrOf(id), Service: peer.ServiceMember, Via: via}
	a, err := lm.cfg.Peer.CallJSON[reply](ctx, to, request{Links: lm.message(id)})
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
	before, wasNarrow := p.broken(), p.width.Narrow()
	record()
	broken := p.broken()
	if broken != before || p.width.Narrow() != wasNarrow {
		lm.listFaultyLocked(time.Now())
	}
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
	lm.heedLocked(m.Own)
	for _, r := range m.Relayed {
		lm.heedLocked(r)
	}
	if p := lm.peers[m.Own.Node]; p != nil && m.Own.Resumed {
		p.reach.Excuse()
	}
	// A report must outlast the detection of a broken link, after which others relay it.
	lifetime := 3*lm.probeTimeout() + 2*lm.intervalLocked()
	if lm.reports.Receive(time.Now(), lifetime, *m, lm.isPeerLocked) {
		lm.changed.Notify()
	}
}

// heedLocked acts on what a node's report, direct or relayed, says about its link with this one.
// This node must judge a narrow link itself, or it would keep sending data over it.
func (lm *linkMonitor) heedLocked(r links.Report) {
	if lm.sparse {
		lm.watchReporterLocked(r)
	}
	p := lm.peers[r.Node]
	if p == nil || p.width.Doubtful() || !slices.Contains(r.Narrow, lm.cfg.Self) {
		return
	}
	p.widthNow.Notify()
	if !slices.Contains(lm.reports[r.Node].Narrow, lm.cfg.Self) {
		lm.probeWidthsLocked()
	}
}

// message returns the reports for a node.
func (lm *linkMonitor) message(to cluster.NodeID) *links.Message {
	health := lm.monitor.health()
	lm.mu.Lock()
	defer lm.mu.Unlock()
	relayed := lm.news
	if !lm.sparse {
		relayed = lm.reports.RelayTo(time.Now(), to)
	}
	return &links.Message{Own: lm.reportLocked(health), Relayed: relayed}
}

func (lm *linkMonitor) reportLocked(health nodeHealth) links.Report {
	r := links.Report{
		Node: lm.cfg.Self, Version: lm.started.UnixNano() + int64(time.Since(lm.started)),
		Sick: health.Sick != "", Abstains: slices.Sorted(maps.Keys(health.CatchingUp)),
	}
	r.Unreachable = lm.faulty.Unreachable
	now := time.Now()
	r.Narrow, r.Lossy, r.Flapping = lm.faulty.Narrow, lm.faulty.Lossy, lm.faulty.Flapping
	r.Stalled = lm.stalled
	r.Resumed = lm.pausedLocked(now) || now.Sub(lm.resumed) < resumedTimeouts*lm.probeTimeout()
	return r
}

// listFaultyLocked updates the lists of faulty links, which every probe and reply carries.
func (lm *linkMonitor) listFaultyLocked(now time.Time) {
	lm.faulty = links.Report{
		Unreachable: lm.peersLocked((*probedPeer).broken),
		Narrow:      lm.peersLocked(func(p *probedPeer) bool { return p.width.Narrow() }),
		Lossy:       lm.peersLocked(func(p *probedPeer) bool { return p.loss.Steady() }),
		Flapping:    lm.peersLocked(func(p *probedPeer) bool { return p.reach.Flapping(now) }),
	}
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

// mayHaveStopped reports whether a node fails the probes, and has sent no report since. The last report of
// a node that has crashed outlasts its links, so that report does not show that the node runs.
func (lm *linkMonitor) mayHaveStopped(id cluster.NodeID) bool {
	lm.mu.Lock()
	defer lm.mu.Unlock()
	p := lm.peers[id]
	if p == nil || p.reach.FailingSince().IsZero() {
		return false
	}
	return lm.reports.Arrival(id).Before(p.reach.FailingSince().Add(lm.probeTimeout()))
}

// CutOffWithout is CutOff for any number of stopped nodes.
func (n *Node) CutOffWithout(stopped ...cluster.NodeID) []cluster.NodeID {
	graph := n.links.view().Graph
	for _, id := range stopped {
		graph = graph.Without(id)
	}
	return graph.CutOff()
}
