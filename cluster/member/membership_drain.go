package member

import (
	"context"
	"errors"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm/registry"
)

// DrainNode implements [Node.DrainNode].
func (ms *membership) DrainNode(ctx context.Context, id cluster.NodeID, drain bool) error {
	if err := ms.DrainFrontEnd(ctx, id, drain); err != nil {
		return err
	}
	r, err := ms.groups.RegistryAt(ctx)
	if err != nil {
		return err
	}
	for _, s := range r.Stores() {
		if s.Node == id && s.State != registry.StoreRemoved {
			if err := ms.DrainStore(ctx, s.ID, drain); err != nil {
				return err
			}
		}
	}
	return nil
}

// DrainStore implements [Node.DrainStore].
func (ms *membership) DrainStore(ctx context.Context, id cluster.StoreID, drain bool) error {
	_, err := ms.groups.propose0(ctx, &registry.DrainStore{ID: id, Drain: drain})
	return noStore(id, err)
}

func noStore(id cluster.StoreID, err error) error {
	if errors.Is(err, cluster.ENOENT) || errors.Is(err, cluster.EPERM) {
		return cluster.ENOENT.Errorf("disk %d not found or already removed: see `hawser status`", id)
	}
	return err
}

// DrainFrontEnd implements [Node.DrainFrontEnd].
func (ms *membership) DrainFrontEnd(ctx context.Context, node cluster.NodeID, drain bool) error {
	_, err := ms.groups.propose0(ctx, &registry.DrainNode{ID: node, Drain: drain})
	if errors.Is(err, cluster.ENOENT) || errors.Is(err, cluster.EPERM) {
		return cluster.ENOENT.Errorf("node %q not found: see `hawser status`", node)
	}
	return err
}
