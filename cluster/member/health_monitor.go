package member

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"strconv"
	"sync/atomic"
	"time"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm/registry"
	"github.com/hawserfs/hawser/cluster/group"
	"github.com/hawserfs/hawser/cluster/member/internal/diskwatch"
	"github.com/hawserfs/hawser/internal/descriptors"
	"github.com/hawserfs/hawser/internal/event"
	"github.com/hawserfs/hawser/internal/stall"
)

const defaultDiskTimeout = 5 * time.Second

var errNoDescriptors = errors.New("the Raft groups cannot open their files: raise the limit of the process, or of the system")

// A monitor watches the disk under Config.Dir and makes a sick node step aside.
//
// A sick node sends its heartbeats to every node, not only to the leader of group 0, so
// that the cause is known even without a quorum. The replies say which nodes are healthy.
// The node gives up only what those can take over: if it is the only node, or most are
// sick, it keeps serving as far as it can.
//
// The monitor's loop reads only memory, so it keeps running while the disk hangs.
type monitor struct {
	*env
	faults   *Faults
	groups   *groupSet
	lease    *servingLease
	links    *linkMonitor
	takeView func(*table) // adopts the cluster view in a reply
	changed  func()       // called when the node steps aside or resumes

	probe    diskwatch.Probe
	detector stall.Detector
	starved  bool // the current stall is a wait for a file descriptor; for run only
	peers    peerHealth
	space    *spaceWatch
	speed    *speedWatch
	shared   sharedProblems

	latest  atomic.Pointer[heartbeatCopy]
	aside   atomic.Bool // the node has given up serving clients
	stalled atomic.Bool // its disk hangs
}

// A heartbeatCopy is the last heartbeat and the cluster's nodes at that time. Building
// either may block on a disk.
type heartbeatCopy struct {
	beat heartbeat
	*roster
}

func (m *monitor) run() {
	write := m.cfg.ProbeDisk
	if write == nil {
		write = m.testWrite
	}
	m.wg.Go(func() { m.probe.Run(m.ctx, write) })
	m.startJob("metadata reserve", stall.Interval, m.measureSpace)
	m.wg.Go(m.compactWhileShort)
	for wasSick := false; m.speed.sleep(stall.Interval); {
		groups := m.groups.all()
		m.checkDisk(groups)
		cause := m.faults.Cause()
		sick := cause != ""
		m.speed.observe(m.latest.Load(), m.probe.Took(), sick)
		if m.checkSpace(groups) || m.shared.due(m.groups) || sick || wasSick {
			m.broadcast()
		}
		if sick || wasSick {
			m.stepAside(groups, sick)
		}
		switch {
		case sick && !wasSick:
			m.log.Error("this node is sick; it gives up the addresses and leaderships that healthy nodes can take", event.Node.Attr(), "reason", cause)
		case wasSick && !sick:
			m.log.Info("this node has recovered", event.Node.Attr())
		}
		wasSick = sick
	}
}

// testWrite is the default Config.ProbeDisk.
func (m *monitor) testWrite(size int) error {
	if fault := m.cfg.WriteFault; fault != nil {
		if err := fault(); err != nil {
			return err
		}
	}
	return diskwatch.Write(m.cfg.Dir, size)
}

func (m *monitor) checkDisk(groups []*groupMember) {
	samples := append(make([]stall.Sample, 0, 1+2*len(groups)), m.probe.Sample())
	samples[0].Name = "test write"
	for _, g := range groups {
		id := strconv.FormatUint(uint64(g.group.ID()), 10)
		log := stall.Sample{Name: "Raft log of group " + id, Err: g.group.LogHealth().Err}
		log.Progress, log.Pending = g.group.AppendProgress()
		state := stall.Sample{Name: "state machine of group " + id, Err: g.machine.WriteError()}
		state.Progress, state.Pending = g.group.ApplyProgress()
		samples = append(samples, log, state)
	}
	err := m.detector.Observe(samples)
	// A stall keeps its explanation for as long as the detector holds it.
	m.starved = errors.Is(err, stall.ErrStalled) && (m.starved || descriptors.Awaited())
	var shortage error
	if m.starved || descriptors.Exhausted(err) {
		shortage, err = errNoDescriptors, nil
	}
	m.faults.Set("file descriptors", shortage)
	m.stalled.Store(errors.Is(err, stall.ErrStalled))
	m.faults.Set("node.data", err)
}

// stamp adds the node's health to a heartbeat. If the node has stepped aside, the
// heartbeat denies having a front-end, so that the leader reassigns its addresses.
func (m *monitor) stamp(b *heartbeat) (aside bool) {
	aside = m.aside.Load()
	b.nodeHealth, b.Stalled, b.FrontEnd = m.health(), aside && m.stalled.Load(), b.FrontEnd && !aside
	b.Aside = aside
	return aside
}

// broadcast sends a heartbeat to every other node without waiting for the replies.
func (m *monitor) broadcast() {
	latest := m.latest.Load()
	if latest == nil {
		return
	}
	b := latest.beat
	m.stamp(&b)
	// These heartbeats reach the leader even if this node knows none, but do not renew the serving
	// lease. They must not keep addresses on a front-end that cannot reply.
	b.FrontEnd = b.FrontEnd && m.lease.Valid()
	for _, node := range latest.nodes {
		if node.ID == m.cfg.Self || node.State == registry.NodeRemoved {
			continue
		}
		m.wg.Go(func() {
			ctx, cancel := context.WithTimeout(m.ctx, reportLifetime)
			defer cancel()
			a, err := m.ask(ctx, node.PeerAddr, request{Heartbeat: &b})
			if err != nil {
				return
			}
			m.peers.record(time.Now(), node.ID, a.nodeHealth)
			if a.Table != nil {
				m.takeView(a.Table) // a member whose disk hangs may not learn of a new leader
			}
		})
	}
}

// exchange records the health of a heartbeat's sender and adds this node's to the reply.
func (m *monitor) exchange(b *heartbeat, a *reply) {
	latest := m.latest.Load()
	if latest != nil && latest.lists(b.Node) {
		m.peers.record(time.Now(), b.Node, b.nodeHealth)
	}
	a.nodeHealth = m.health()
}

func (m *monitor) health() nodeHealth {
	h := nodeHealth{Sick: m.faults.Cause(), Space: m.space.report.Load(), Shared: m.shared.list(), CatchingUp: map[cluster.GroupID]string{}}
	h.MoveStalls = moveStalls(m.groups.Volumes())
	for _, g := range m.groups.all() {
		if reason, ok := g.group.CatchingUp(); ok {
			h.CatchingUp[g.group.ID()] = cmp.Or(reason, "log entries were lost")
		}
	}
	return h
}

// stepAside gives up what healthy nodes can take over from a sick node, and resumes the rest.
func (m *monitor) stepAside(groups []*groupMember, sick bool) {
	now, latest := time.Now(), m.latest.Load()
	aside := false
	for _, g := range groups {
		healthy := func(id cluster.NodeID) bool { return id != m.cfg.Self && m.healthy(now, id, g.group.ID()) }
		members, err := g.group.Members()
		quorum := healthyQuorum(members, healthy)
		if !sick || err != nil || quorum == nil {
			g.group.Resume()
			continue
		}
		g.group.StepAside(quorum[int(g.group.ID())%len(quorum)])
		if g.group.ID() == cluster.ClusterGroup && latest != nil {
			pool := poolOf(latest.nodes, m.cfg.Self)
			aside = slices.ContainsFunc(latest.nodes, func(node registry.Node) bool {
				takesAddresses := !node.Draining || latest.lastResort[node.ID]
				return healthy(node.ID) && node.Roles.Has(registry.RoleNFS) && takesAddresses && node.Pool == pool
			})
		}
	}
	if m.aside.Swap(aside) != aside {
		m.changed()
	}
}

// healthy reports whether another node is known to be healthy and to vote in a group. A node
// behind a broken link is judged by its report that others relay.
func (m *monitor) healthy(now time.Time, id cluster.NodeID, group cluster.GroupID) bool {
	if h, known := m.peers.get(now, id); known {
		return h.Sick == "" && h.CatchingUp[group] == ""
	}
	v := m.links.view()
	return !v.Linked(m.cfg.Self, id) && v.Healthy(id, group)
}

// healthyQuorum returns the healthy voters if they form a quorum, and nil otherwise.
func healthyQuorum(members []group.Member, healthy func(cluster.NodeID) bool) (quorum []cluster.NodeID) {
	voters := 0
	for _, m := range members {
		if !m.Voter {
			continue
		}
		if voters++; healthy(m.ID) {
			quorum = append(quorum, m.ID)
		}
	}
	if len(quorum) <= voters/2 {
		return nil
	}
	return quorum
}

// cause returns the reason why a node is sick, or "" if it is not known to be.
func (m *monitor) cause(id cluster.NodeID) string {
	if id == m.cfg.Self {
		return m.faults.Cause()
	}
	h, known := m.peers.get(time.Now(), id)
	// The heartbeats that carry the reason do not cross a broken link, but others relay the fact.
	if v := m.links.view(); !known && v.Sick(id) && !v.Reaches(id, m.cfg.Self) {
		return "it cannot reach this node; run `hawser status` there for the cause"
	}
	return h.Sick
}
