package member

import (
	"context"
	"crypto/rand"
	"encoding/binary"
	"encoding/hex"
	"errors"
	"slices"
	"sync"
	"time"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm/registry"
	"github.com/hawserfs/hawser/cluster/member/internal/armed"
	"github.com/hawserfs/hawser/cluster/member/internal/progress"
	"github.com/hawserfs/hawser/internal/event"
)

// leadership is this node's state as the leader of group 0. One mutex covers both
// acknowledging a heartbeat and deciding a failover, so a node's serving lease is never
// renewed while its addresses are being reassigned.
type leadership struct {
	*env
	groups  *groupSet
	locator *locator
	links   *linkMonitor
	view    func() table // the latest that this node has received, from any leader

	confirmed confirmations // given by this node as a voter
	confirmer *confirmer
	proof     armed.Proof
	// furthest has the highest applied indexes that any node has reported. Followers keep it too,
	// because a new leader often has to fail its predecessor's addresses over at once.
	furthest progress.History

	mu      sync.Mutex
	watcher *watcher
	watched uint64 // the term in which the watcher was last reset
	lead    lead
	table   *table // the latest; never modified
	built   time.Time
}

// reports returns the latest heartbeat of each node that is up, and the UUIDs of the stores that are up on
// their recorded node. The last heartbeat of a silent node is left out, because its disks may be in
// another machine by now.
func (ld *leadership) reports(stores map[string]registry.Store) ([]heartbeat, map[string]bool) {
	ld.mu.Lock()
	var beats []heartbeat
	there := map[string]bool{} // stores that are up on their recorded node
	now := time.Now()
	for id, w := range ld.watcher.nodes {
		if !w.seen || !ld.watcher.up(now, id) {
			continue
		}
		beats = append(beats, w.beat)
		for _, s := range w.beat.Stores {
			if s.Opening != "" {
				continue
			}
			there[s.UUID] = there[s.UUID] || stores[s.UUID].Node == id
		}
	}
	ld.mu.Unlock()
	return beats, there
}

// receive records a heartbeat on the leader and returns the view of all nodes. known is false
// for a node that is not a member. A removed node still gets the view, which it needs to promote
// its successor in the groups that it leads.
func (ld *leadership) receive(b heartbeat) (t *table, known bool) {
	r, err := ld.groups.Registry()
	if err != nil {
		return nil, false
	}
	record, err := nodeRecord(b)
	if err != nil {
		return nil, false
	}
	node, known := r.Node(b.Node)
	if !known || node.Incarnation != record.Incarnation {
		return nil, false
	}
	now := time.Now()
	behind := b.FrontEnd && ld.lags(now, b.Applied, volumesOf(r, node.Pool))
	ld.mu.Lock()
	defer ld.mu.Unlock()
	if known = node.State != registry.NodeRemoved; known {
		ld.watcher.record(now, b)
		w := ld.watcher.nodes[b.Node]
		w.behind = behind
		if behind {
			w.lagged = now
		}
	}
	if ld.table == nil || len(ld.table.Up) <= viewWindow || now.Sub(ld.built) >= tableLifetime {
		ld.table, ld.built = ld.buildTable(now, r), now
	}
	return ld.table, known
}

// lags reports whether a node lacks an entry of group 0 or of one of volumes that another node had seconds ago, so that
// its clients would wait. A replica that has not started, or that is being rebuilt, is missing from applied and lacks all.
func (ld *leadership) lags(now time.Time, applied map[cluster.GroupID]uint64, volumes []registry.Volume) bool {
	lagsIn := func(id cluster.GroupID) bool { return ld.furthest.Lags(now, id, applied[id]) }
	return lagsIn(cluster.ClusterGroup) || slices.ContainsFunc(volumes, func(v registry.Volume) bool { return lagsIn(v.ID) })
}

// noteFurthest records the highest applied indexes among the rows of a heartbeat's reply.
func (ld *leadership) noteFurthest(rows map[cluster.NodeID]map[cluster.GroupID]uint64) {
	up, highest := ld.view().Up, map[cluster.GroupID]uint64{}
	for node, row := range rows {
		if !up[node] {
			continue // a recovery may have discarded its entries
		}
		for id, index := range row {
			highest[id] = max(highest[id], index)
		}
	}
	ld.furthest.Record(time.Now(), highest)
}

// tableLifetime is how long the heartbeats of a large cluster share one table.
const tableLifetime = 50 * time.Millisecond

// buildTable returns the view of all nodes. The caller holds mu.
func (ld *leadership) buildTable(now time.Time, r registry.View) *table {
	nodes := ld.groups.roster(r).nodes
	t := &table{
		storesOf:   map[cluster.NodeID][]cluster.StoreID{},
		Hooks:      map[cluster.NodeID]HookFaults{},
		Findings:   map[cluster.NodeID]findings{},
		Crashes:    map[cluster.NodeID]int{},
		Behind:     map[cluster.NodeID]bool{},
		CatchingUp: map[cluster.NodeID]map[cluster.GroupID]string{},
		Up:         map[cluster.NodeID]bool{}, FrontEnds: map[cluster.NodeID]bool{}, Stores: map[cluster.StoreID]storeUp{},
		Applied: map[cluster.NodeID]map[cluster.GroupID]uint64{},
		RDMA:    ld.rdmaStates(nodes),
	}
	if cause := ld.proof.Failure(now); cause != "" {
		t.Disarmed = &disarmed{Leader: ld.cfg.Self, Cause: cause}
	}
	if r.Pooled() {
		t.Leaderless = map[cluster.NodeID][]cluster.VolumeID{}
	}
	// Only the report of a store's recorded node counts. A former node's last heartbeat has the store too.
	type storeOnNode struct {
		node cluster.NodeID
		uuid string
	}
	reports, states := map[storeOnNode]StoreReport{}, map[cluster.NodeID]registry.NodeState{}
	for _, node := range nodes {
		states[node.ID] = node.State
		// A removed node is not watched, so the watcher would report it as up.
		t.Up[node.ID] = node.State != registry.NodeRemoved && ld.watcher.up(now, node.ID)
		if w := ld.watcher.nodes[node.ID]; w != nil && w.seen {
			t.FrontEnds[node.ID] = t.Up[node.ID] && w.beat.FrontEnd && w.beat.Sick == ""
			t.Busy = t.Busy || t.Up[node.ID] && w.beat.Busy
			t.Applied[node.ID] = w.beat.Applied
			if len(w.beat.Hooks) > 0 && t.Up[node.ID] {
				t.Hooks[node.ID] = w.beat.Hooks
			}
			if len(w.beat.Leaderless) > 0 && t.Leaderless != nil && t.Up[node.ID] {
				t.Leaderless[node.ID] = w.beat.Leaderless
			}
			if f := w.beat.Findings; len(f.Unknown)+len(f.Junctions) > 0 && t.Up[node.ID] {
				t.Findings[node.ID] = f
			}
			if w.beat.Crashes > 0 && node.State == registry.NodeUp {
				t.Crashes[node.ID] = w.beat.Crashes
			}
			if w.behind && t.Up[node.ID] {
				t.Behind[node.ID] = true
			}
			if len(w.beat.CatchingUp) > 0 {
				t.CatchingUp[node.ID] = w.beat.CatchingUp
			}
			for _, s := range w.beat.Stores {
				key := storeOnNode{node: node.ID, uuid: s.UUID}
				if _, twice := reports[key]; twice && s.Opening != "" {
					continue // a copy of the store's directory must not take the store down
				}
				s.Failed = s.Failed || w.beat.Stalled // in this table only
				reports[key] = s
			}
		}
	}
	t.Speeds = ld.compareSpeeds(nodes, t.Up)
	t.Clients = ld.clientReports(t.Up)
	for _, s := range r.Stores() {
		report, reported := reports[storeOnNode{node: s.Node, uuid: hex.EncodeToString(s.UUID[:])}]
		w := ld.watcher.nodes[s.Node]
		up := t.Up[s.Node] && !report.Failed && !report.down() && (reported || w == nil || !w.seen)
		// Missed heartbeats do not end a bypass, because writers would try the store and fail.
		bypassed := report.Full && !report.Failed && report.Unresponsive == "" && w != nil && w.beat.Aside && (t.Up[s.Node] || states[s.Node] == registry.NodeUp)
		t.storesOf[s.Node] = append(t.storesOf[s.Node], s.ID)
		t.Stores[s.ID] = storeUp{
			Up: up && !bypassed, Bypassed: bypassed,
			Capacity: report.Capacity, Used: report.Used, Free: report.Free, Full: report.Full, Path: report.Path,
			StoreDevice: report.StoreDevice, FileSystem: report.FileSystem, StoreCondition: report.StoreCondition,
		}
	}
	t.follow(ld.table)
	return t
}

// lead is the state of one term as the leader of group 0, guarded by leadership.mu.
type lead struct {
	term  uint64 // 0 until beginLead completes
	nonce uint64 // from the TakeLead command that began it
	// withheld counts, for each node, the forced reassignments of its identities that are in
	// flight. Its heartbeats are not acknowledged until their outcomes are known.
	withheld map[cluster.NodeID]int
	looked   time.Time // when pending last checked the nodes
	// holders has the node of each identity, as markUnwilling last saw it.
	holders map[cluster.IdentityID]cluster.NodeID
	offered move // the latest result of planEvenOut, until its identity has changed hands
}

// steadyAfter is how long a node's front-end must be up before an address fails back to it.
const steadyAfter = 30 * time.Second

// beginLead starts a term as the leader. First a majority confirms the leadership, and reports
// when it last confirmed an earlier leader, which bounds the leases that leader can have
// renewed. Then TakeLead voids the earlier leaders' assignments that are still in flight. Only
// then does this node acknowledge heartbeats and reassign identities.
func (ld *leadership) beginLead(ctx context.Context, zero *groupMember) error {
	round, err := ld.confirm(ctx, zero)
	if err != nil {
		return err
	}
	if ld.begun(round.term) {
		return nil
	}
	nonce, err := ld.takeLead(ctx)
	if err != nil {
		return err
	}
	ld.mu.Lock()
	defer ld.mu.Unlock()
	ld.lead = lead{term: round.term, nonce: nonce, withheld: map[cluster.NodeID]int{}}
	if ld.watched == round.term {
		return nil // this node has renewed serving leases in this term, also that of the previous leader
	}
	ld.watched = round.term
	ld.watcher.reset()
	// Usually the previous leader has failed. None of its heartbeats was acknowledged after a
	// majority last confirmed it, so its timeout starts there. The other nodes had no leader to
	// send heartbeats to, and get the full timeout.
	if round.leader != "" && round.leader != ld.cfg.Self {
		ld.watcher.missed(time.Now(), round.leader, round.process, round.before)
	}
	return nil
}

// takeLead commits a new nonce, which voids all forced assignments that are still in flight.
func (ld *leadership) takeLead(ctx context.Context) (nonce uint64, err error) {
	var b [8]byte
	// crypto/rand.Read never fails.
	_, _ = rand.Read(b[:])
	nonce = max(binary.BigEndian.Uint64(b[:]), 1)
	_, err = ld.groups.propose0AsLeader(ctx, &registry.TakeLead{Nonce: nonce})
	return nonce, err
}

// checkNonce makes this node begin its term again if group 0 has recorded another nonce, and so
// would refuse its assignments.
func (ld *leadership) checkNonce(term, recorded uint64) {
	ld.mu.Lock()
	defer ld.mu.Unlock()
	if ld.lead.term == term && ld.lead.nonce != recorded {
		ld.log.Warn("a former leader has overwritten this node's right to fail addresses over; taking it again", event.Failover.Attr())
		ld.lead = lead{}
	}
}

// pending reports whether a forced failover is due. Time in which this process was paused
// does not count as missed heartbeats.
func (ld *leadership) pending(r registry.View) bool {
	identities := r.Identities()
	ld.mu.Lock()
	defer ld.mu.Unlock()
	now := time.Now()
	if gap := now.Sub(ld.lead.looked); !ld.lead.looked.IsZero() && gap > ld.cfg.TakeoverAfter/4 {
		ld.watcher.slept(now, gap)
	}
	ld.lead.looked = now
	for _, m := range planIdentities(identities, ld.places(r), false) { // failback forces nothing
		if m.force && m.identity.Node != "" {
			return true
		}
	}
	return false
}

// decide returns the moves that are due, and the nonce that the forced ones must carry. It starts
// withholding acknowledgements from the nodes that lose an identity by force.
func (ld *leadership) decide(r registry.View) (moves []move, nonce uint64) {
	identities := r.Identities()
	ld.mu.Lock()
	defer ld.mu.Unlock()
	if ld.lead.term == 0 {
		return nil, 0
	}
	places := ld.places(r)
	failback := ld.cfg.Failback || ld.cfg.FailbackIfNew && r.FailsBack()
	ld.markUnwilling(identities, places)
	moves = planIdentities(identities, places, failback)
	if failback && len(moves) == 0 {
		moves = planEvenOut(identities, places)
		if len(moves) > 0 {
			ld.lead.offered = moves[0]
		}
	}
	for _, m := range moves {
		if from := m.identity.Node; m.force && from != "" {
			ld.lead.withheld[from]++
		}
	}
	return moves, ld.lead.nonce
}

// markUnwilling sets yielded, failing and hookFails in places. A node stays yielded until it drains, its
// front-end is interrupted, or an address fails on it, for which its probation takes over. The caller holds mu.
func (ld *leadership) markUnwilling(identities []registry.Identity, places []place) {
	now := time.Now()
	holders, left := map[cluster.IdentityID]cluster.NodeID{}, map[cluster.NodeID]bool{}
	for _, i := range identities {
		holders[i.ID] = i.Node
		before := ld.lead.holders[i.ID]
		if offer := ld.lead.offered; offer.identity.ID == i.ID && offer.identity.Epoch != i.Epoch {
			// The giver was asked to give the address up. The taker may already have passed it on.
			before = offer.to
			ld.lead.offered = move{}
		}
		if i.Node != before && i.Node != i.Home && !i.Retired {
			left[before] = true
			if i.Home != "" && i.Home == before {
				ld.watcher.node(now, before).setBack(now) // the home may be stopping, or unable to add the address
			}
		}
	}
	ld.lead.holders = holders
	for i := range places {
		p := &places[i]
		w := ld.watcher.nodes[p.id]
		if p.draining || p.clients.Troubled() {
			w.yielded = time.Time{}
		} else if left[p.id] && p.ready {
			w.yielded = w.ready
		}
		interrupted := p.lost || w.ready.IsZero() || w.ready.After(w.setback)
		if interrupted || p.clients.Troubled() {
			w.setBack(now)
		}
		if p.lastResort {
			w.setbacks = 0 // a maintenance is no failure
		}
		onProbation := now.Sub(w.setback) < probation.Delay(w.setbacks-1)
		p.failing = w.beat.Crashes > 0 || onProbation || now.Sub(w.lagged) < steadyAfter
		p.yielded = w.yielded.Equal(w.ready)
		p.hookFails = len(w.beat.Hooks) > 0
	}
}

// places returns the nodes that may serve floating addresses. The caller holds mu.
func (ld *leadership) places(r registry.View) []place {
	now := time.Now()
	patience := ld.patience(now)
	var places []place
	roster := ld.groups.roster(r)
	for _, node := range roster.nodes {
		if node.State == registry.NodeRemoved || !node.Roles.Has(registry.RoleNFS) {
			continue
		}
		p := ld.watcher.place(now, node.ID, ld.cfg.TakeoverAfter, steadyAfter)
		p.lost = p.lost && ld.watcher.place(now, node.ID, ld.cfg.TakeoverAfter+patience, steadyAfter).lost
		p.pool, p.draining, p.lastResort = node.Pool, node.Draining, roster.lastResort[node.ID]
		if w := ld.watcher.nodes[node.ID]; w.seen && changesPool(r, node, w.beat.Pool) {
			p.draining, p.lastResort = true, false
		}
		places = append(places, p)
	}
	places = preferReached(places)
	restricted := ld.links.view().restrict(places)
	for i, p := range restricted {
		if places[i].ready && !p.ready {
			ld.watcher.node(now, p.id).ready = now // an address must not follow a flapping link home
		}
	}
	return preferUsable(preferRDMA(restricted))
}

// decided resumes acknowledging a node after a forced assignment that carried nonce. If the
// outcome is unknown, no node is acknowledged until beginLead has committed a new nonce, which
// voids the command if that is still in flight.
func (ld *leadership) decided(node cluster.NodeID, nonce uint64, err error) {
	ld.mu.Lock()
	defer ld.mu.Unlock()
	if ld.lead.nonce != nonce {
		return // the counts have been reset
	}
	if _, refused := errors.AsType[cluster.Errno](err); err != nil && !refused {
		ld.lead = lead{}
	} else if ld.lead.withheld[node] > 1 {
		ld.lead.withheld[node]--
	} else {
		delete(ld.lead.withheld, node)
	}
}

// begun reports whether beginLead has completed for term.
func (ld *leadership) begun(term uint64) bool {
	ld.mu.Lock()
	defer ld.mu.Unlock()
	return ld.lead.term == term
}

// nonce returns the nonce that forced assignments must carry.
func (ld *leadership) nonce() uint64 {
	ld.mu.Lock()
	defer ld.mu.Unlock()
	return ld.lead.nonce
}

// verdicts returns the nodes whose heartbeats contradict their recorded state.
func (ld *leadership) verdicts(up map[cluster.NodeID]bool) []verdict {
	ld.mu.Lock()
	defer ld.mu.Unlock()
	now := time.Now()
	limit := ld.cfg.DownAfter + ld.patience(now)
	return slices.DeleteFunc(ld.watcher.judge(now, up), func(v verdict) bool {
		return !v.up && now.Sub(ld.watcher.node(now, v.node).last) <= limit
	})
}

// serveEnded records a process-exit notice. It returns false unless this node has begun its term
// as the leader.
func (ld *leadership) serveEnded(zero *groupMember, q endedRequest) bool {
	ld.mu.Lock()
	defer ld.mu.Unlock()
	if ld.lead.term != zero.group.Term() {
		return false // the watcher's state is from an earlier term
	}
	if ld.watcher.ended(q) {
		ld.log.Warn("another node's process exited", event.Node.Attr(), "peer", q.Node)
	}
	return true
}

// withholdIfLost reports whether a node is lost, and if so starts withholding its
// acknowledgements and returns the nonce for the forced assignment.
func (ld *leadership) withholdIfLost(id cluster.NodeID) (nonce uint64, lost bool) {
	r, err := ld.groups.Registry()
	if err != nil {
		return 0, false
	}
	node, ok := r.Node(id)
	ld.mu.Lock()
	defer ld.mu.Unlock()
	if ld.lead.term == 0 {
		return 0, false
	}
	if ok && node.State != registry.NodeRemoved && !ld.watcher.place(time.Now(), id, ld.cfg.TakeoverAfter, steadyAfter).lost {
		return 0, false
	}
	ld.lead.withheld[id]++
	return ld.lead.nonce, true
}

// acknowledge returns the leader's ack for a heartbeat that it has recorded, or nil if it cannot
// give one now.
func (ld *leadership) acknowledge(ctx context.Context, zero *groupMember, b *heartbeat) *ack {
	round, err := ld.confirm(ctx, zero)
	ld.proof.Confirmed(time.Now(), err)
	if err != nil {
		return nil
	}
	ld.mu.Lock()
	defer ld.mu.Unlock()
	// Until beginLead completes for this term, earlier leaders' assignments may still be
	// applied. A withheld node is losing an identity right now.
	if ld.lead.term != round.term || ld.lead.withheld[b.Node] > 0 {
		return nil
	}
	return &ack{Applied: zero.group.Applied()}
}
