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

	confirmed confirmations // given by this node as a voter
	confirmer *confirmer

	mu      sync.Mutex
	watcher *watcher
	lead    lead
	table   *table // the latest; never modified
	built   time.Time
}

// reports returns each node's latest heartbeat, the UUIDs of the stores that are up on
// their recorded node, and whether all nodes support disk classes.
func (ld *leadership) reports(r registry.View, stores map[string]registry.Store) ([]heartbeat, map[string]bool, bool) {
	ld.mu.Lock()
	var beats []heartbeat
	there := map[string]bool{} // stores that are where they are known to be
	now := time.Now()
	for id, w := range ld.watcher.nodes {
		if !w.seen {
			continue
		}
		beats = append(beats, w.beat)
		for _, s := range w.beat.Stores {
			there[s.UUID] = there[s.UUID] || stores[s.UUID].Node == id && ld.watcher.up(now, id)
		}
	}
	knowDisks := ld.watcher.know(r.Nodes())&DiskClasses != 0
	ld.mu.Unlock()
	return beats, there, knowDisks
}

// receive takes a heartbeat on the leader and returns the view of all nodes.
// known is false for a node that is no member. A removed node still gets the view, which
// it needs to promote its successor in the groups that it leads.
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
	ld.mu.Lock()
	defer ld.mu.Unlock()
	if known = node.State != registry.NodeRemoved; known {
		ld.watcher.heard(now, b)
	}
	if ld.table == nil || len(ld.table.Up) <= viewWindow || now.Sub(ld.built) >= tableLifetime {
		ld.table, ld.built = ld.buildTable(now, r), now
	}
	return ld.table, known
}

// tableLifetime is how long the heartbeats of a large cluster share one table.
const tableLifetime = 50 * time.Millisecond

// buildTable returns the view of all nodes. The caller holds mu.
func (ld *leadership) buildTable(now time.Time, r registry.View) *table {
	t := &table{
		storesOf:   map[cluster.NodeID][]cluster.StoreID{},
		Hooks:      map[cluster.NodeID]HookFaults{},
		CatchingUp: map[cluster.NodeID]map[cluster.GroupID]string{},
		Up:         map[cluster.NodeID]bool{}, FrontEnds: map[cluster.NodeID]bool{}, Stores: map[cluster.StoreID]storeUp{},
		Applied: map[cluster.NodeID]map[cluster.GroupID]uint64{}, Know: ld.watcher.know(r.Nodes()),
	}
	reports := map[string]StoreReport{}
	for _, node := range r.Nodes() {
		// One that was removed is not watched, and has been heard of never, maybe.
		t.Up[node.ID] = node.State != registry.NodeRemoved && ld.watcher.up(now, node.ID)
		if w := ld.watcher.nodes[node.ID]; w != nil && w.seen {
			t.FrontEnds[node.ID] = t.Up[node.ID] && w.beat.FrontEnd && w.beat.Sick == ""
			t.Busy = t.Busy || t.Up[node.ID] && w.beat.Busy
			t.Applied[node.ID] = w.beat.Applied
			if len(w.beat.Hooks) > 0 && t.Up[node.ID] {
				t.Hooks[node.ID] = w.beat.Hooks
			}
			if len(w.beat.CatchingUp) > 0 {
				t.CatchingUp[node.ID] = w.beat.CatchingUp
			}
			for _, s := range w.beat.Stores {
				s.Failed = s.Failed || w.beat.Stalled // in this table only
				reports[s.UUID] = s
			}
		}
	}
	for _, s := range r.Stores() {
		report, reported := reports[hex.EncodeToString(s.UUID[:])]
		w := ld.watcher.nodes[s.Node]
		up := t.Up[s.Node] && !report.Failed && (reported || w == nil || !w.seen)
		bypassed := up && report.Full && w != nil && w.beat.Aside
		t.storesOf[s.Node] = append(t.storesOf[s.Node], s.ID)
		t.Stores[s.ID] = storeUp{
			Up: up && !bypassed, Bypassed: bypassed,
			Capacity: report.Capacity, Used: report.Used, Free: report.Free, Full: report.Full, Path: report.Path,
		}
	}
	if r.Level() >= cluster.Level4 {
		t.Digest = t.digest()
	}
	return t
}

// lead is the state of one term as the leader of group 0, guarded by leadership.mu.
type lead struct {
	term  uint64 // 0: not begun
	nonce uint64 // of TakeLead
	// withheld counts, for each node, the identities that are being taken from
	// it: its heartbeats are not acknowledged until the outcome is known.
	withheld map[cluster.NodeID]int
	looked   time.Time // when the nodes were looked at last
}

// steadyAfter is how long a node's front-end is up before an address goes home
// to it.
const steadyAfter = 30 * time.Second

// beginLead begins a term as the leader. First a majority says that it is, and
// when an earlier leader was confirmed last, which bounds what that one can
// have acknowledged. Then TakeLead voids what earlier ones have decided. From
// then on heartbeats are acknowledged and identities taken.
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
	ld.watcher.reset()
	ld.lead = lead{term: round.term, nonce: nonce, withheld: map[cluster.NodeID]int{}}
	// Most often the earlier leader is gone. Nobody has acknowledged a heartbeat
	// of it since a majority confirmed it last, so that is when it was heard.
	// The others had nobody who could hear them, and get the whole time.
	if round.leader != "" && round.leader != ld.cfg.Self {
		ld.watcher.missed(time.Now(), round.leader, round.process, round.before)
	}
	return nil
}

// takeLead voids what leaders have decided before.
func (ld *leadership) takeLead(ctx context.Context) (nonce uint64, err error) {
	var b [8]byte
	// crypto/rand.Read never fails.
	_, _ = rand.Read(b[:])
	nonce = max(binary.BigEndian.Uint64(b[:]), 1)
	_, err = ld.groups.propose0(ctx, &registry.TakeLead{Nonce: nonce})
	return nonce, err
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
	for _, m := range planIdentities(identities, ld.places(r), ld.cfg.Failback) {
		if i, ok := r.Identity(m.identity); ok && m.force && i.Node != "" {
			return true
		}
	}
	return false
}

// decide returns the moves that are due. The nodes that lose an identity by
// force are withheld from then on.
func (ld *leadership) decide(r registry.View) []move {
	identities := r.Identities()
	ld.mu.Lock()
	defer ld.mu.Unlock()
	moves := planIdentities(identities, ld.places(r), ld.cfg.Failback)
	for _, m := range moves {
		if i, ok := r.Identity(m.identity); ok && m.force && i.Node != "" {
			ld.lead.withheld[i.Node]++
		}
	}
	return moves
}

// places returns the nodes that may serve floating addresses. The caller holds mu.
func (ld *leadership) places(r registry.View) []place {
	now := time.Now()
	patience := ld.patience(now)
	var places []place
	for _, node := range r.Nodes() {
		if node.State == registry.NodeRemoved || !node.Roles.Has(registry.RoleNFS) {
			continue
		}
		p := ld.watcher.place(now, node.ID, ld.cfg.TakeoverAfter, steadyAfter)
		p.lost = p.lost && ld.watcher.place(now, node.ID, ld.cfg.TakeoverAfter+patience, steadyAfter).lost
		p.draining = node.Draining
		places = append(places, p)
	}
	restricted := ld.links.view().restrict(places)
	for i, p := range restricted {
		if places[i].ready && !p.ready {
			ld.watcher.node(now, p.id).ready = now // an address must not follow a flapping link home
		}
	}
	return restricted
}

// decided resumes acknowledging a node after a forced assignment. If the outcome is
// unknown, it first commits a new nonce, which voids the command if that is still in
// flight.
func (ld *leadership) decided(node cluster.NodeID, nonce uint64, err error) {
	var refused cluster.Errno
	if err != nil && !errors.As(err, &refused) {
		ctx, cancel := context.WithTimeout(ld.ctx, proposeTimeout)
		defer cancel()
		again, lost := ld.takeLead(ctx)
		ld.mu.Lock()
		defer ld.mu.Unlock()
		if ld.lead.nonce != nonce {
			return // another term, which knows nothing of it
		}
		if lost != nil {
			ld.lead = lead{} // begins anew, with another TakeLead
			return
		}
		ld.lead.nonce = again
	} else {
		ld.mu.Lock()
		defer ld.mu.Unlock()
		if ld.lead.nonce != nonce {
			return
		}
	}
	if node == "" {
		return
	}
	if ld.lead.withheld[node]--; ld.lead.withheld[node] <= 0 {
		delete(ld.lead.withheld, node)
	}
	if err != nil && ld.ctx.Err() == nil {
		ld.log.Warn("failed to assign an identity; will retry", "from", node, "err", err)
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

// lacking returns the nodes that have not reported support for f in this term.
func (ld *leadership) lacking(nodes []registry.Node, f Features) []cluster.NodeID {
	ld.mu.Lock()
	defer ld.mu.Unlock()
	return ld.watcher.unaware(nodes, f)
}

// serveEnded reports whether this node leads group 0 and knows now.
func (ld *leadership) serveEnded(zero *groupMember, q endedRequest) bool {
	ld.mu.Lock()
	defer ld.mu.Unlock()
	if ld.lead.term != zero.group.Stats().Term {
		return false // what it knows of others is of an earlier term
	}
	if ld.watcher.ended(q) {
		ld.log.Warn("another node's process exited", event.Node.Attr(), "peer", q.Node)
	}
	return true
}

// withholdIfLost begins to take something from a node, if it is lost.
func (ld *leadership) withholdIfLost(id cluster.NodeID) bool {
	r, err := ld.groups.Registry()
	if err != nil {
		return false
	}
	node, ok := r.Node(id)
	ld.mu.Lock()
	defer ld.mu.Unlock()
	if ld.lead.term == 0 {
		return false
	}
	if ok && node.State != registry.NodeRemoved && !ld.watcher.place(time.Now(), id, ld.cfg.TakeoverAfter, steadyAfter).lost {
		return false
	}
	ld.lead.withheld[id]++
	return true
}

// acknowledge returns the ack of a heartbeat that was heard, on the leader; nil
// if it can't give one now.
func (ld *leadership) acknowledge(ctx context.Context, zero *groupMember, b *heartbeat) *ack {
	round, err := ld.confirm(ctx, zero)
	if err != nil {
		return nil
	}
	ld.mu.Lock()
	defer ld.mu.Unlock()
	// Before lead.term is this one, assignments of earlier leaders may still be
	// applied. What is withheld is being taken away from the node right now.
	if ld.lead.term != round.term || ld.lead.withheld[b.Node] > 0 {
		return nil
	}
	return &ack{Applied: zero.group.Applied()}
}
