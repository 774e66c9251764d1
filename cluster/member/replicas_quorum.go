package member

import (
	"context"
	"iter"
	"slices"
	"sync"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/group"
)

// A replicaRequest asks a node about its replica of a group.
type replicaRequest struct {
	Group cluster.GroupID `json:"group"`
}

type replicaState struct {
	Node cluster.NodeID `json:"node"`
	// Complete says that the replica is open and has every entry that it acknowledged.
	Complete bool `json:"complete"`
	// Damaged says that it is marked for a rebuild, or cannot be read.
	Damaged bool `json:"damaged,omitempty"`
	// Voters is set only by the leader.
	Voters []cluster.NodeID `json:"voters,omitempty"`
	// Log is set if the replica is open.
	Log *ReplicaLog `json:"log,omitempty"`
}

// replicaState answers a replicaRequest.
func (op *groupOpener) replicaState(id cluster.GroupID) replicaState {
	state := replicaState{Node: op.cfg.Self}
	var own *Replica
	var generation uint64
	if zero, err := op.groups.group0(); err == nil && id == cluster.ClusterGroup {
		own = zero.replica
	} else if v, err := op.groups.Volume(id); err == nil {
		own, generation = v.replica, v.generation
	} else {
		return state
	}
	g := own.Group
	_, abstains := g.CatchingUp()
	state.Complete, state.Damaged = !abstains, own.Damaged()
	stats := g.Stats()
	state.Log = &ReplicaLog{Generation: generation, Last: stats.LastLog, Voters: votersOf(stats.Members)}
	if members, err := g.Members(); err == nil && g.IsLeader() {
		state.Voters = votersOf(members)
	}
	return state
}

// otherReplicas asks all other nodes about their replicas of a group, and yields the answers as they
// arrive. A state is empty if its node does not answer.
func (op *groupOpener) otherReplicas(ctx context.Context, id cluster.GroupID) iter.Seq[replicaState] {
	return func(yield func(replicaState) bool) {
		ctx, cancel := context.WithCancel(ctx)
		var wg sync.WaitGroup
		defer wg.Wait()
		defer cancel()
		addrs := op.replicas.ledger.Peers()
		replies := make(chan replicaState, len(addrs))
		for _, addr := range addrs {
			wg.Go(func() {
				a, _ := op.ask(ctx, addr, request{Replica: &replicaRequest{Group: id}})
				replies <- a.Replica
			})
		}
		for range addrs {
			if !yield(<-replies) {
				return
			}
		}
	}
}

// othersAreIntact implements replica.Config.OthersAreIntact. Damaged replicas do not count, because
// their nodes would restart together, and then find no quorum to rebuild from.
func (op *groupOpener) othersAreIntact(ctx context.Context, id cluster.GroupID, members []group.Member) bool {
	intact := map[cluster.NodeID]bool{}
	for state := range op.otherReplicas(ctx, id) {
		if state.Node == op.cfg.Self {
			continue
		}
		intact[state.Node] = state.Complete && !state.Damaged
		if healthyQuorum(members, func(node cluster.NodeID) bool { return intact[node] }) != nil {
			return true
		}
	}
	return false
}

// othersCanElect reports whether the other voters of a group could elect a leader without
// this node's replica, which must be closed. That the group has a leader does not prove it:
// a replica that is still being rebuilt confirms the present leader, but votes for no other.
// The answer is no while the leader is damaged, because this node may have the better copy.
func (op *groupOpener) othersCanElect(ctx context.Context, id cluster.GroupID) bool {
	var voters, complete []cluster.NodeID
	for state := range op.otherReplicas(ctx, id) {
		switch {
		case state.Damaged && state.Voters != nil:
			return false
		case state.Complete:
			complete = append(complete, state.Node)
			if state.Voters != nil {
				voters = state.Voters
			}
		}
		votes := 0
		for _, voter := range voters {
			if slices.Contains(complete, voter) {
				votes++
			}
		}
		if voters != nil && votes > len(voters)/2 {
			return true
		}
	}
	return false
}
