package member

import (
	"cmp"
	"context"
	"slices"
	"time"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm/registry"
	"github.com/hawserfs/hawser/cluster/member/internal/votes"
	"github.com/hawserfs/hawser/internal/runner"
)

const (
	balanceEvery = 2 * time.Second
	// settleAfter is how long a node must be healthy, and a group keep its leader, before
	// they take part in the spreading.
	settleAfter = time.Minute
	// followAfter is how long after a change of its leader a volume may follow its sender.
	followAfter = 10 * time.Minute
	// A volume with fewer than busyEntries in busyWindow has no sender. So the nodes come to
	// agree again after one of them has forgotten the sender in a restart.
	busyEntries = 2000
	busyWindow  = 5 * time.Minute
)

// balancer spreads the volumes' votes and leaderships over the meta nodes of a pool. Each of
// those replicates all its volumes, so all plan the same step, and that group's leader takes it.
// A leader also hands its volume to the voter that sends most of the changes, which saves each
// change a round trip. Only the reconcile loop uses it.
type balancer struct {
	*env
	groups     *groupSet
	health     *health
	membership *membership

	last    time.Time
	healthy map[cluster.NodeID]time.Time // when each node became healthy
	tenures map[cluster.GroupID]tenure
	busy    map[cluster.GroupID]busyMark
}

// A busyMark is a group's applied index at the time when that last grew by busyEntries.
type busyMark struct {
	applied uint64
	since   time.Time
}

// A tenure is a group's leader and the time at which this node first saw it lead.
type tenure struct {
	leader cluster.NodeID
	since  time.Time
	held   time.Time // until then, the leadership does not follow the sender
}

// next returns the tenure that begins when the leader changes, or an attempt to change it does.
func (t tenure) next(leader cluster.NodeID, now time.Time) tenure {
	if t.leader == "" {
		return tenure{leader, now, t.held}
	}
	return tenure{leader, now, now.Add(followAfter)}
}

// balance takes the next step if it is due and this node leads the group concerned.
func (b *balancer) balance() {
	now := time.Now()
	if now.Sub(b.last) < balanceEvery || !b.cfg.Roles.Has(registry.RoleMeta) {
		return
	}
	b.last = now
	r, err := b.groups.Registry()
	if err != nil {
		return
	}
	nodes := b.groups.roster(r).pools[r.NodePool(b.cfg.Self)]
	groups := b.groups.seatings(nodes, b.settledView(now, nodes))
	tenures, busy := make(map[cluster.GroupID]tenure, len(groups)), make(map[cluster.GroupID]busyMark, len(groups))
	for i, g := range groups {
		t := b.tenures[g.id]
		if t.leader != g.leader {
			t = t.next(g.leader, now)
		}
		tenures[g.id], groups[i].settled = t, now.Sub(t.since) >= settleAfter
		v, err := b.groups.Volume(g.id)
		if err != nil {
			continue
		}
		mark := b.busy[g.id]
		if applied := v.Group.Applied(); applied >= mark.applied+busyEntries {
			mark = busyMark{applied, now}
		}
		busy[g.id] = mark
		if sender := v.Machine.MainSender(); now.Sub(mark.since) < busyWindow && b.fitToLead(sender, g, nodes) {
			groups[i].sender = sender
		}
	}
	b.tenures, b.busy = tenures, busy
	id, step := b.plan(groups, now)
	task := runner.Task{Name: "metadata balancing"}
	v, err := b.groups.Volume(id)
	if err != nil || !v.Group.IsLeader() {
		b.record(task, nil)
		return
	}
	if step.what == transferLead {
		// A failed transfer stalls writes, so it is not retried soon.
		b.tenures[id] = b.tenures[id].next(b.cfg.Self, now)
	}
	task.Subject, task.Due = v.Name, leadsThisTerm(v.Group)
	b.record(task, b.membership.apply(v.Group, step))
}

// plan returns the next step. Only a volume's leader decides that it follows its sender.
func (b *balancer) plan(groups []seating, now time.Time) (cluster.GroupID, memberStep) {
	for _, g := range groups {
		if g.leader == b.cfg.Self && g.sender != "" && g.sender != g.leader && !now.Before(b.tenures[g.id].held) {
			return g.id, memberStep{transferLead, g.sender}
		}
	}
	return planBalance(groups)
}

// fitToLead reports whether a node is a healthy voter of g that has the best links and is not draining.
func (b *balancer) fitToLead(id cluster.NodeID, g seating, nodes []registry.Node) bool {
	_, healthy := b.healthy[id]
	return healthy && slices.Contains(g.voters, id) &&
		slices.ContainsFunc(nodes, func(n registry.Node) bool { return n.ID == id && n.Roles.Has(registry.RoleMeta) && !n.Draining })
}

// settledView returns the cluster view in which only settled nodes are up.
func (b *balancer) settledView(now time.Time, nodes []registry.Node) table {
	t, healthy := b.health.healthyView(), map[cluster.NodeID]time.Time{}
	if t.Up == nil {
		return t // no leader has answered yet
	}
	v, best := b.health.links.view(), 0
	for _, n := range nodes {
		best = max(best, v.Rank(n.ID))
	}
	for _, n := range nodes {
		// Steering would take a leadership away again from a node with worse links, or from a slow one.
		t.Up[n.ID] = t.Up[n.ID] && v.Rank(n.ID) == best && !t.Speeds.slowNode(n.ID)
		if t.Up[n.ID] {
			healthy[n.ID] = cmp.Or(b.healthy[n.ID], now)
			t.Up[n.ID] = !n.Draining && now.Sub(healthy[n.ID]) >= settleAfter
		}
	}
	b.healthy = healthy
	return t
}

// seatings describes the open volumes of this node's pool, with nodes as the candidates.
func (gs *groupSet) seatings(nodes []registry.Node, t table) (groups []seating) {
	for _, v := range gs.Volumes() {
		if v.foreign.Load() {
			continue
		}
		s := v.Group.Stats()
		groups = append(groups, seating{id: s.ID, leader: s.Leader, voters: votersOf(s.Members), nodes: candidates(nodes, t, s.ID, s.Applied)})
	}
	return groups
}

// firstVoters returns the voters of a new volume, starting with the one that should
// lead. Without pools they are those of group 0, unless as many meta nodes with fewer votes are up.
func (vl *volumeLifecycle) firstVoters(ctx context.Context, zero *groupMember, pool string) ([]cluster.NodeID, error) {
	r := registry.View{Reader: zero.machine.Reader()}
	if nodes := currentNodes(r); len(nodesIn(nodes, pool)) < len(nodes) {
		return vl.poolVoters(ctx, zero, pool)
	}
	members, err := zero.group.Members()
	voters := votersOf(members)
	if err != nil {
		return voters, err
	}
	load, leads := countSeats(vl.groups.seatings(nil, table{}))
	t := vl.health.healthyView()
	nodes := candidates(r.Nodes(), t, cluster.ClusterGroup, zero.group.Applied())
	slices.SortStableFunc(nodes, fewest(load))
	if spread := votes.First(nodes); len(spread) == len(voters) && len(spread) >= 3 {
		voters = spread
	}
	slices.SortStableFunc(voters, func(a, b cluster.NodeID) int { return cmp.Compare(leads[a], leads[b]) })
	if i := slices.IndexFunc(voters, func(id cluster.NodeID) bool { return t.Up[id] }); i > 0 {
		voters[0], voters[i] = voters[i], voters[0]
	}
	return voters, nil
}

// poolVoters is firstVoters for one of several pools. A quorum of the result is up and knows that
// the volume is newer than its membership; otherwise nobody would bootstrap the group.
func (vl *volumeLifecycle) poolVoters(ctx context.Context, zero *groupMember, pool string) (voters []cluster.NodeID, _ error) {
	r, err := vl.groups.RegistryAt(ctx)
	if err != nil {
		return nil, err
	}
	nodes := slices.DeleteFunc(nodesIn(currentNodes(r), pool), func(n registry.Node) bool { return !n.Roles.Has(registry.RoleMeta) })
	if len(nodes) == 0 {
		return nil, cluster.ENOENT.Errorf("pool %s has no node with the meta role: see `hawser pool list`", registry.PoolTitle(pool))
	}
	// The votes in another pool are not known here, so its volumes take turns.
	turn, size := len(volumesOf(r, pool))%len(nodes), votes.Size(len(nodes))
	nodes = slices.Concat(nodes[turn:], nodes[:turn])
	soon, cancel := context.WithTimeout(ctx, propagationTimeout)
	defer cancel()
	err = vl.groups.until(soon, "the pool's nodes", func() bool {
		all := candidates(nodes, vl.health.healthyView(), cluster.ClusterGroup, zero.group.Applied())
		spread := votes.First(all)
		var up, down []cluster.NodeID
		for _, c := range all {
			switch {
			case !c.Current:
				down = append(down, c.ID)
			case len(spread) < size || slices.Contains(spread, c.ID):
				up = append(up, c.ID)
			}
		}
		voters = append(up, down...)[:size]
		return len(up) > size/2
	})
	if err != nil {
		return nil, cluster.EAGAIN.Errorf("too few nodes of pool %s are up to create a volume there: see `hawser health`", registry.PoolTitle(pool))
	}
	return voters, nil
}
