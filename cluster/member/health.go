package member

import (
	"context"
	"maps"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm/registry"
	"github.com/hawserfs/hawser/cluster/member/internal/progress"
	"github.com/hawserfs/hawser/internal/clientnet"
	"github.com/hawserfs/hawser/internal/leaseclock"
	"github.com/hawserfs/hawser/internal/wait"
)

// health sends this node's heartbeats, renews its serving lease, and keeps the leader's
// view of which nodes and stores are up.
type health struct {
	*env
	replicas *replicas
	lease    *servingLease
	local    *nodeFile
	groups   *groupSet
	locator  *locator
	front    *frontEnd
	leader   *leadership
	monitor  *monitor
	links    *linkMonitor
	exports  *Exports
	clients  *clientnet.Watcher // may be nil

	beatNow   chan struct{} // requests an early heartbeat
	turn      uint32        // counts replies; for run only
	outranked time.Time     // when this node began to hold addresses that belong elsewhere; for run only

	unknownVolumes atomic.Pointer[[]cluster.VolumeID] // see findings; set by the keeper
	progress       progress.History

	mu    sync.RWMutex
	table table // from the latest reply of the leader of group 0
}

const maxHeartbeatEvery = 300 * time.Millisecond

// heartbeatEvery returns the heartbeat interval. A node misses at least about six heartbeats
// before it counts as lost.
func (hc *health) heartbeatEvery() time.Duration {
	return min(max(hc.cfg.TakeoverAfter/6, 20*time.Millisecond), maxHeartbeatEvery)
}

// run sends heartbeats to the leader of group 0 until the node stops. Nodes whose clocks agree
// send theirs at the same instants, so the leader confirms its leadership once for many of them.
func (hc *health) run() {
	for {
		next := wait.Tick(hc.heartbeatEvery())
		var led <-chan struct{}
		if zero, err := hc.groups.group0(); err == nil {
			led = zero.group.Watch()
			hc.heartbeat(zero, led)
		}
		select {
		case <-next:
		case <-hc.beatNow:
		case <-led: // a new leader needs a heartbeat soon
		case <-hc.ctx.Done():
			return
		}
	}
}

// heartbeat sends one heartbeat, and gives up if the leader changes.
func (hc *health) heartbeat(zero *groupMember, led <-chan struct{}) {
	ctx, cancel := context.WithTimeout(hc.ctx, max(hc.cfg.TakeoverAfter/3, 200*time.Millisecond))
	defer cancel()
	b := hc.beat()
	m, r := hc.monitor, registry.View{Reader: zero.machine.Reader()}
	stranded := hc.stranded(r)
	b.FrontEnd = b.FrontEnd && !stranded
	m.latest.Store(&heartbeatCopy{beat: b, roster: hc.groups.roster(r)})
	// The leader reassigns the addresses of a node that has stepped aside although it
	// acknowledges its heartbeats. These must therefore not renew the serving lease.
	aside := m.stamp(&b) || stranded
	sent := leaseclock.Now()
	if zero.group.IsLeader() {
		t, known := hc.leader.receive(b)
		if t != nil {
			hc.setView(t)
			hc.leader.noteFurthest(t.Applied)
		}
		if known {
			if a := hc.leader.acknowledge(ctx, zero, &b); a != nil && !aside {
				hc.renewLease(zero, sent, a)
			}
		}
		return
	}
	id, ok := zero.group.Leader()
	addr, known := hc.locator.resolve(id)
	if !ok || !known {
		return
	}
	base := hc.view()
	if base.Digest != 0 {
		b.View = &viewRequest{Digest: base.Digest, Turn: hc.turn}
	}
	a, err := hc.askUntil(ctx, led, addr, request{Heartbeat: &b})
	if err != nil {
		return
	}
	if a.Table != nil {
		hc.turn++
		hc.setView(base.merged(*a.Table, hc.progress.BeforeReport(time.Now())))
		hc.leader.noteFurthest(a.Table.Applied)
	}
	if a.Ack != nil && !aside {
		// The renewal waits if this node is behind, which must not delay the next heartbeat.
		hc.wg.Go(func() { hc.renewLease(zero, sent, a.Ack) })
	}
}

// setView adopts the leader's view.
func (hc *health) setView(t *table) {
	before := hc.progress.BeforeReport(time.Now())
	hc.mu.Lock()
	hc.table = *t
	hc.table.ownBefore = before
	hc.mu.Unlock()
}

// Busy implements [Node.Busy].
func (hc *health) Busy() bool {
	return hc.view().Busy
}

// view returns the latest cluster view. The caller must not modify its maps.
func (hc *health) view() table {
	hc.mu.RLock()
	defer hc.mu.RUnlock()
	return hc.table
}

// healthyView returns the view in which sick nodes are not up. The caller may modify Up.
func (hc *health) healthyView() table {
	t := hc.view()
	t.Up = maps.Clone(t.Up)
	maps.DeleteFunc(t.Up, func(id cluster.NodeID, _ bool) bool { return hc.monitor.cause(id) != "" })
	return t
}

// Addr implements [Node.Addr].
func (hc *health) Addr(id cluster.StoreID) (addr string, up bool) {
	r, err := hc.groups.Registry()
	if err != nil {
		return "", false
	}
	s, ok := r.Store(id)
	if !ok {
		return "", false
	}
	addr, ok = hc.locator.resolve(s.Node)
	soft, known := hc.view().Stores[id]
	return addr, ok && (!known || soft.Up) && hc.links.view().Reaches(hc.cfg.Self, s.Node)
}

// beat builds this node's heartbeat.
func (hc *health) beat() heartbeat {
	incarnation := hc.local.get().Incarnation
	b := heartbeat{
		Node: hc.cfg.Self, Process: hc.process, Incarnation: incarnation, PeerAddr: hc.cfg.PeerAddr, NFSAddr: hc.cfg.NFSAddr,
		Roles: hc.cfg.Roles, Rack: hc.cfg.Rack, Pool: hc.cfg.Pool, Stores: hc.storeReports(), Applied: map[cluster.GroupID]uint64{},
		FrontEnd: hc.front.present(), Busy: hc.cfg.Busy(), Supported: cluster.NewestLevel,
		Findings: hc.findings(), Speed: hc.monitor.speed.report(), Hooks: hc.cfg.HookFaults(), Crashes: hc.cfg.Crashes(), RDMA: hc.cfg.RDMA(),
	}
	if hc.clients != nil {
		b.Clients = hc.clients.Report()
	}
	if zero, err := hc.groups.group0(); err == nil && hc.replicas.promotable(zero.group) {
		b.Applied[cluster.ClusterGroup] = zero.group.Applied()
	}
	for _, v := range hc.groups.Volumes() {
		if hc.replicas.promotable(v.Group) {
			b.Applied[v.Info.ID] = v.Group.Applied()
		}
		if _, led := v.Group.Leader(); !led {
			b.Leaderless = append(b.Leaderless, v.Info.ID)
		}
	}
	hc.progress.Record(time.Now(), b.Applied)
	return b
}

// crashes returns the result of a node's Config.Crashes, as far as it is known here.
func (hc *health) crashes(id cluster.NodeID) int {
	if id == hc.cfg.Self {
		return hc.cfg.Crashes()
	}
	return hc.view().Crashes[id]
}

// beatSoon triggers a heartbeat immediately.
func (hc *health) beatSoon() {
	select {
	case hc.beatNow <- struct{}{}:
	default:
	}
}

// renewLease extends the serving lease, after the front-end has been notified of
// everything that the leader had applied when it acknowledged the heartbeat.
func (hc *health) renewLease(zero *groupMember, sent time.Duration, a *ack) {
	hold := time.Duration(float64(hc.cfg.TakeoverAfter) * leaseFraction)
	ctx, cancel := context.WithTimeout(hc.ctx, sent+hold-leaseclock.Now())
	defer cancel()
	if zero.group.WaitApplied(ctx, a.Applied) != nil || hc.exports.Refresh() != nil {
		return
	}
	hc.front.notifyIdentities()
	hc.lease.acknowledged(sent, hold)
}
