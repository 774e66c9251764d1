package member

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"hash/maphash"
	"slices"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm/registry"
	"github.com/hawserfs/hawser/cluster/group"
)

// minHolders is how many nodes replicate the volumes whatever their roles, so that
// metadata has as many copies as data.
const minHolders = 3

// planHolders returns the nodes that should replicate the volumes. From feature level 4
// on, that excludes data-only nodes, unless they still vote in group 0, whose leader needs
// the volumes, or are the oldest ones that make up minHolders.
func planHolders(level cluster.Level, nodes []registry.Node, zero []group.Member) map[cluster.NodeID]bool {
	holders, voters := map[cluster.NodeID]bool{}, votersOf(zero)
	var spare []registry.Node
	for _, n := range nodes {
		switch {
		case n.State == registry.NodeRemoved:
		case level < cluster.Level4 || n.Roles != registry.RoleData || slices.Contains(voters, n.ID):
			holders[n.ID] = true
		default:
			spare = append(spare, n)
		}
	}
	slices.SortStableFunc(spare, func(a, b registry.Node) int { return cmp.Compare(a.Joined, b.Joined) })
	for _, n := range spare {
		if len(holders) < minHolders {
			holders[n.ID] = true
		}
	}
	return holders
}

// Metadata locates the volumes' metadata, which data-only nodes do not replicate.
type Metadata struct {
	*env
	local   *nodeFile
	groups  *groupSet
	locator *locator
	health  *health
}

// Metadata returns the component that locates the volumes' metadata.
func (n *Node) Metadata() *Metadata { return n.metadata }

// holders applies planHolders to this node's copy of group 0.
func (md *Metadata) holders(nodes []registry.Node) (map[cluster.NodeID]bool, error) {
	zero, err := md.groups.group0()
	if err != nil {
		return nil, err
	}
	members, err := zero.group.Members()
	return planHolders(md.local.Level(), nodes, members), err
}

// Remote reports whether this node is not meant to replicate the volumes. Its local
// replicas, if it still has any, then say nothing about the cluster.
func (md *Metadata) Remote() bool {
	if md.cfg.Roles != registry.RoleData || md.local.Level() < cluster.Level4 {
		return false
	}
	r, err := md.groups.Registry()
	if err != nil {
		return false
	}
	holders, err := md.holders(r.Nodes())
	return err != nil || !holders[md.cfg.Self]
}

// Try calls do with the peer addresses of up to three other nodes that replicate the
// volumes, preferring those that are up, until it succeeds. It fails with EAGAIN.
func (md *Metadata) Try(ctx context.Context, do func(addr string) error) error {
	r, err := md.groups.Registry()
	if err != nil {
		return err
	}
	holders, err := md.holders(r.Nodes())
	if err != nil {
		return err
	}
	delete(holders, md.cfg.Self)
	t, volumes := md.health.healthyView(), len(r.Kept())
	var ready, up, down []cluster.NodeID
	for id := range holders {
		if t.Up[id] && len(t.Applied[id]) > volumes { // it runs every group
			ready = append(ready, id)
		} else if t.Up[id] {
			up = append(up, id)
		} else {
			down = append(down, id)
		}
	}
	// Each process keeps to one node, and different ones spread their load.
	byHash := func(a, b cluster.NodeID) int {
		return cmp.Compare(maphash.Comparable(processSeed, a), maphash.Comparable(processSeed, b))
	}
	slices.SortFunc(ready, byHash)
	slices.SortFunc(up, byHash)
	err = errors.New("none is known yet")
	for _, id := range slices.Concat(ready, up, down)[:min(len(holders), minHolders)] {
		addr, ok := md.locator.resolve(id)
		if !ok {
			continue
		}
		if err = do(addr); err == nil {
			return nil
		}
		if err = fmt.Errorf("node %s: %w", id, err); ctx.Err() != nil {
			break
		}
	}
	return cluster.EAGAIN.Errorf("data-only node %s got no answer from a node with the volumes' metadata: %v", md.cfg.Self, err)
}
