package member

import (
	"context"
	"slices"
	"sync"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/group"
)

// A replicaRequest asks a node about its replica of a group. Older releases reply without
// a replicaState.
type replicaRequest struct {
	Group cluster.GroupID `json:"group"`
}

type replicaState struct {
	Node cluster.NodeID `json:"node"`
	// Complete says that the replica is open and has every entry that it acknowledged.
	Complete bool `json:"complete"`
	// Voters is set only by the leader.
	Voters []cluster.NodeID `json:"voters,omitempty"`
	// Log is set if the replica is open. Releases before feature level 7 leave it out.
	Log *ReplicaLog `json:"log,omitempty"`
}

// replicaState answers a replicaRequest.
func (op *groupOpener) replicaState(id cluster.GroupID) *replicaState {
	state := &replicaState{Node: op.cfg.Self}
	var g *group.Group
	var generation uint64
	if zero, err := op.groups.group0(); err == nil && id == cluster.ClusterGroup {
		g = zero.group
	} else if v, err := op.groups.Volume(id); err == nil {
		g, generation = v.Group, v.generation
	} else {
		return state
	}
	_, abstains := g.CatchingUp()
	state.Complete = !abstains
	stats := g.Stats()
	state.Log = &ReplicaLog{Generation: generation, Last: stats.LastLog, Voters: votersOf(stats.Members)}
	if members, err := g.Members(); err == nil && g.IsLeader() {
		state.Voters = votersOf(members)
	}
	return state
}

// othersCanElect reports whether the other voters of a group could elect a leader without
// this node's replica, which must be closed. That the group has a leader does not prove it:
// a replica that is still being rebuilt confirms the present leader, but votes for no other.
func (op *groupOpener) othersCanElect(ctx context.Context, id cluster.GroupID) bool {
	ctx, cancel := context.WithCancel(ctx)
	var wg sync.WaitGroup
	defer wg.Wait()
	defer cancel()
	addrs := op.replicas.ledger.Peers()
	replies := make(chan *replicaState, len(addrs))
	for _, addr := range addrs {
		wg.Go(func() {
			a, err := op.ask(ctx, addr, request{Replica: &replicaRequest{Group: id}})
			if err != nil {
				a.Replica = &replicaState{}
			}
			replies <- a.Replica
		})
	}
	var voters, complete []cluster.NodeID
	older := 0 // nodes that cannot tell, and are presumed to be complete voters
	for range addrs {
		if state := <-replies; state == nil {
			older++
		} else if state.Complete {
			complete = append(complete, state.Node)
			if state.Voters != nil {
				voters = state.Voters
			}
		}
		votes := older
		for _, voter := range voters {
			if slices.Contains(complete, voter) {
				votes++
			}
		}
		if voters != nil && votes > len(voters)/2 {
			return true
		}
	}
	return voters == nil && older > 0
}
