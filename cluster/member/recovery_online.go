package member

import (
	"context"
	"errors"
	"slices"
	"sync"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm"
	"github.com/hawserfs/hawser/cluster/fsm/registry"
)

// A ReplicaLog describes the log of a replica that is open.
type ReplicaLog struct {
	Node       cluster.NodeID   `json:"-"`
	Generation uint64           `json:"generation,omitempty"` // of its group
	Last       uint64           `json:"last"`                 // the index of its last entry
	Voters     []cluster.NodeID `json:"voters"`
}

// A GroupSurvey is what the running nodes say about the group of a volume.
type GroupSurvey struct {
	Led  bool
	Open []ReplicaLog
	// Silent lists the nodes of its pools that count as up, but have not answered.
	Silent []cluster.NodeID
	// Voters are those of the longest log, and Able those of them that are running with a complete replica.
	Voters, Able []cluster.NodeID
}

// Survey asks the nodes of a volume's pools about their replicas.
func (n *Node) Survey(ctx context.Context, r registry.View, info registry.Volume) (s GroupSurvey) {
	ctx, cancel := context.WithTimeout(ctx, inspectTimeout)
	defer cancel()
	nodes := slices.DeleteFunc(r.Nodes(), func(node registry.Node) bool { return node.State != registry.NodeUp || !info.Involves(node.Pool) })
	states := make([]replicaState, len(nodes))
	var wg sync.WaitGroup
	for i, node := range nodes {
		wg.Go(func() {
			addr, _ := n.locator.resolve(node.ID)
			a, _ := n.ask(ctx, addr, request{Replica: &replicaRequest{Group: info.ID}}) // after an error, the node is silent
			states[i] = a.Replica
		})
	}
	wg.Wait()
	var longest uint64
	generation := r.Recovery(info.ID).Generation
	for i, state := range states {
		if state.Node != nodes[i].ID {
			s.Silent = append(s.Silent, nodes[i].ID)
			continue
		}
		if state.Log == nil || state.Log.Generation != generation {
			continue // a node may not have learned yet that its group was replaced
		}
		state.Log.Node = state.Node
		s.Open = append(s.Open, *state.Log)
		s.Led = s.Led || state.Voters != nil
		if state.Complete {
			s.Able = append(s.Able, state.Node)
		}
		if state.Log.Last > longest {
			longest, s.Voters = state.Log.Last, state.Log.Voters
		}
	}
	s.Able = slices.DeleteFunc(s.Able, func(id cluster.NodeID) bool { return !slices.Contains(s.Voters, id) })
	return s
}

// maxAwaited bounds registry.StopVolume.Awaited.
const maxAwaited = 128

// StopVolume ends the group of a volume that has lost its quorum. The nodes then continue the volume
// from their newest replica by themselves. It returns ECONFLICT if the volume has changed since info was read.
func (n *Node) StopVolume(ctx context.Context, info registry.Volume, s GroupSurvey) error {
	command := &registry.StopVolume{ID: info.ID, Step: info.Move.Step}
	for _, log := range s.Open {
		if len(command.Awaited) < maxAwaited || slices.Contains(s.Able, log.Node) {
			command.Awaited = append(command.Awaited, log.Node)
		}
	}
	return n.replaceGroup(ctx, info, command, func(rec registry.Recovery) bool { return rec.Held })
}

// ContinueVolume makes a volume continue from a kept replica, instead of its present group if it has
// one. It returns ECONFLICT if the volume has changed since info was read.
func (n *Node) ContinueVolume(ctx context.Context, info registry.Volume, source registry.KeptReplica) error {
	command := &registry.ContinueVolume{ID: info.ID, Step: info.Move.Step, Source: source, Gap: uint32(randomGap())}
	return n.replaceGroup(ctx, info, command, func(rec registry.Recovery) bool { return rec.Source.Same(source) })
}

// replaceGroup commits a command. One whose reply was lost is repeated, and then conflicts with
// itself, so done reports whether it has had its effect.
func (n *Node) replaceGroup(ctx context.Context, info registry.Volume, command fsm.Body, done func(registry.Recovery) bool) error {
	_, err := n.groups.propose0(ctx, command)
	if !errors.Is(err, cluster.ECONFLICT) {
		return err
	}
	r, err := n.groups.Registry()
	if err != nil || done(r.Recovery(info.ID)) {
		return err
	}
	return cluster.ECONFLICT.Errorf("volume %s has changed meanwhile: repeat the command", info.Title())
}

// AcceptRecovery ends the hold on a volume. It returns ECONFLICT if the volume has changed since info
// was read, or has a rival that is not in givenUp.
func (n *Node) AcceptRecovery(ctx context.Context, info registry.Volume, givenUp []registry.KeptReplica) error {
	_, err := n.groups.propose0(ctx, &registry.AcceptRecovery{ID: info.ID, Step: info.Move.Step, GivenUp: givenUp})
	if errors.Is(err, cluster.ECONFLICT) || errors.Is(err, cluster.EEXIST) {
		return cluster.ECONFLICT.Errorf("volume %s has changed meanwhile: repeat the command", info.Title())
	}
	return err
}
