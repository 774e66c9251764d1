package member

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"hash/maphash"
	"maps"
	"slices"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm/registry"
	"github.com/hawserfs/hawser/cluster/group"
)

// minHolders is how many of a pool's nodes replicate its volumes whatever their roles, so that
// metadata has as many copies as data.
const minHolders = 3

// planHolders returns those of a pool's nodes that should replicate its volumes. That excludes
// data-only nodes, unless they are the oldest ones that make up minHolders, or still vote in group 0.
func planHolders(nodes []registry.Node, zero []group.Member) map[cluster.NodeID]bool {
	holders, voters := map[cluster.NodeID]bool{}, votersOf(zero)
	var spare []registry.Node
	for _, n := range nodes {
		switch {
		case n.State == registry.NodeRemoved:
		case n.Roles != registry.RoleData || slices.Contains(voters, n.ID):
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

// Metadata locates the volumes' metadata, which data-only nodes and other pools do not replicate.
type Metadata struct {
	*env
	groups  *groupSet
	locator *locator
	health  *health
}

// Metadata returns the component that locates the volumes' metadata.
func (n *Node) Metadata() *Metadata { return n.metadata }

// holders applies planHolders to a pool's nodes, with this node's copy of group 0.
func (md *Metadata) holders(nodes []registry.Node, pool string) (map[cluster.NodeID]bool, error) {
	zero, err := md.groups.group0()
	if err != nil {
		return nil, err
	}
	members, err := zero.group.Members()
	return planHolders(nodesIn(nodes, pool), members), err
}

// replicaPools returns the pools whose holders should have a replica of a volume.
func replicaPools(info registry.Volume) []string {
	if info.Move.Phase == registry.MoveNone || info.Move.Phase == registry.MoveFinishing {
		return []string{info.Pool}
	}
	return []string{info.Pool, info.Move.To}
}

// volumeHolders returns the nodes that should have a replica of a volume.
func (md *Metadata) volumeHolders(nodes []registry.Node, info registry.Volume) (map[cluster.NodeID]bool, error) {
	all := map[cluster.NodeID]bool{}
	for _, pool := range replicaPools(info) {
		holders, err := md.holders(nodes, pool)
		if err != nil {
			return nil, err
		}
		maps.Copy(all, holders)
	}
	return all, nil
}

// wanted returns a function that reports whether this node should have a replica of a volume.
func (md *Metadata) wanted(r registry.View) func(registry.Volume) bool {
	remote, pool := md.Remote(), r.NodePool(md.cfg.Self)
	return func(info registry.Volume) bool { return !remote && slices.Contains(replicaPools(info), pool) }
}

// pool returns the pool that the cluster has recorded for this node.
func (md *Metadata) pool() string {
	if r, err := md.groups.Registry(); err == nil {
		if self, ok := r.Node(md.cfg.Self); ok {
			return self.Pool
		}
	}
	return md.cfg.Pool
}

// Remote reports whether this node is not meant to replicate any volumes. Its local
// replicas, if it still has any, then say nothing about the cluster.
func (md *Metadata) Remote() bool {
	if md.cfg.Roles != registry.RoleData {
		return false
	}
	r, err := md.groups.Registry()
	if err != nil {
		return false
	}
	pool := md.pool()
	holders, err := md.holders(md.groups.roster(r).pools[pool], pool)
	return err != nil || !holders[md.cfg.Self]
}

// Holds reports whether this node is meant to replicate the volumes of a pool.
func (md *Metadata) Holds(pool string) bool { return md.pool() == pool && !md.Remote() }

func (md *Metadata) notHeld(pool string) error {
	return cluster.EAGAIN.Errorf("node %s does not replicate the volumes of pool %s", md.cfg.Self, registry.PoolTitle(pool))
}

// Replicates reports whether this node Holds the pool that serves a volume. A volume that is
// unknown counts as one of this node's pool.
func (md *Metadata) Replicates(id cluster.VolumeID) bool { return md.Holds(md.volumePool(id)) }

func (md *Metadata) volumePool(id cluster.VolumeID) string {
	if r, err := md.groups.Registry(); err == nil {
		if info, ok := r.Volume(id); ok {
			return info.Pool
		}
	}
	return md.pool()
}

// TryVolume is TryPool for the pool that serves a volume.
func (md *Metadata) TryVolume(ctx context.Context, id cluster.VolumeID, do func(addr string) error) error {
	return md.TryPool(ctx, md.volumePool(id), do)
}

// TryPool calls do with the peer addresses of up to three other nodes that replicate a pool's
// volumes, preferring those that are up, until it succeeds. It fails with EAGAIN.
func (md *Metadata) TryPool(ctx context.Context, pool string, do func(addr string) error) error {
	r, err := md.groups.Registry()
	if err != nil {
		return err
	}
	holders, err := md.holders(r.Nodes(), pool)
	if err != nil {
		return err
	}
	delete(holders, md.cfg.Self)
	t, volumes := md.health.healthyView(), len(volumesOf(r, pool))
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
	if pool != "" || r.Pooled() {
		return cluster.EAGAIN.Errorf("node %s got no answer from pool %s: %v", md.cfg.Self, registry.PoolTitle(pool), err)
	}
	return cluster.EAGAIN.Errorf("data-only node %s got no answer from a node with the volumes' metadata: %v", md.cfg.Self, err)
}
