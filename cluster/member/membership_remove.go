package member

import (
	"context"
	"errors"
	"time"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm/registry"
	"github.com/hawserfs/hawser/internal/event"
	"github.com/hawserfs/hawser/internal/pki"
	"github.com/hawserfs/hawser/internal/wait"
)

// RemoveNodeIf removes a node from the cluster and its groups permanently, provided that check returns
// nil. In a secure cluster it also waits until the node's key is revoked. If another node or store is
// added or removed before the removal commits, check is called again.
func (n *Node) RemoveNodeIf(ctx context.Context, id cluster.NodeID, check func() error) error {
	return n.membership.removeNodeIf(ctx, id, check)
}

// RemoveStoreIf removes a store permanently, with a check like that of RemoveNodeIf.
func (n *Node) RemoveStoreIf(ctx context.Context, id cluster.StoreID, check func() error) error {
	return n.membership.removeIf(ctx, registry.RemoveIfUnchanged{Store: id}, check)
}

func (ms *membership) removeNodeIf(ctx context.Context, id cluster.NodeID, check func() error) error {
	if err := ms.removeIf(ctx, registry.RemoveIfUnchanged{Node: id}, check); err != nil {
		return err
	}
	ms.groups.wakeReconciler()
	return ms.awaitRevocation(ctx, id)
}

// removeIf commits removal with the digest that preceded check.
func (ms *membership) removeIf(ctx context.Context, removal registry.RemoveIfUnchanged, check func() error) error {
	select {
	case ms.removing <- struct{}{}:
		defer func() { <-ms.removing }()
	case <-ctx.Done():
		return cluster.EAGAIN.Errorf("another removal is still in progress: retry")
	}
	for {
		r, err := ms.groups.RegistryAt(ctx)
		if err != nil {
			return err
		}
		removal.Digest = r.MembersDigest()
		if err := check(); err != nil {
			return err
		}
		switch _, err := ms.groups.propose0(ctx, &removal); {
		case errors.Is(err, cluster.ECONFLICT):
		case errors.Is(err, cluster.ENOENT):
			return cluster.ENOENT.Errorf("no such node or disk: see `hawser status`")
		default:
			return err
		}
	}
}

// Replace is Join for a node with an empty data directory that takes the name of a dead
// member. The cluster removes that member first, and refuses while it is running. token is
// empty in an open cluster. Stores that this node has not brought along stay registered.
func (n *Node) Replace(ctx context.Context, addr, token string) error {
	if token == "" {
		return n.membership.join(ctx, addr, true)
	}
	t, err := pki.ParseToken(token)
	if err != nil {
		return err
	}
	return n.membership.joinWithToken(ctx, addr, t, true)
}

// vacateTimeout bounds each wait of vacate, so that the reply reaches the joining node in time.
const vacateTimeout = askTimeout / 3

// vacate removes the member whose name the joining node b wants, and waits until it has left
// every group. It can be repeated, and returns EAGAIN if that may help.
func (ms *membership) vacate(ctx context.Context, b heartbeat) error {
	r, err := ms.groups.RegistryAt(ctx)
	if err != nil {
		return err
	}
	record, err := nodeRecord(b)
	if err != nil {
		return err
	}
	switch old, ok := r.Node(b.Node); {
	case !ok:
		return cluster.ENOENT.Errorf("the cluster has no node %q to replace: correct node.name, or add this node with `hawser cluster join`", b.Node)
	case old.Incarnation == record.Incarnation:
		return nil
	case old.State != registry.NodeRemoved:
		// The old node must not be lost to a replacement that admit would then refuse.
		if err := ms.checkRelease(r, b); err != nil {
			return err
		}
		if err := checkStoresFit(r, b); err != nil {
			return err
		}
		if err := ms.checkReachable(ctx, b); err != nil {
			return err
		}
		if err := ms.removeNodeIf(ctx, b.Node, func() error { return ms.checkDead(ctx, b.Node) }); err != nil {
			return err
		}
		ms.log.Warn("removed a node for its replacement", event.Node.Attr(), "peer", b.Node, "addr", b.PeerAddr)
	}
	waiting, cancel := context.WithTimeout(ctx, vacateTimeout)
	defer cancel()
	for {
		if err := ms.checkRemoved(ctx, b.Node); err == nil || !wait.Sleep(waiting, 100*time.Millisecond) {
			return err
		}
	}
}

// checkDead returns nil if a node is down and every volume of its pool has a quorum without it.
// Removing it then takes away nothing that the cluster is using.
func (ms *membership) checkDead(ctx context.Context, id cluster.NodeID) error {
	r, err := ms.groups.Registry()
	if err != nil {
		return err
	}
	if node, _ := r.Node(id); node.State == registry.NodeUp {
		return cluster.EEXIST.Errorf("node %q is still up: only a node that `hawser status` shows as down can be replaced", id)
	}
	ctx, cancel := context.WithTimeout(ctx, vacateTimeout)
	defer cancel()
	if err := ms.metadata.inspectPool(ctx, r, r.NodePool(id), func(registry.Volume, volumeState) error { return nil }); err != nil {
		return cluster.ECONFLICT.Errorf("node %q cannot be replaced while a volume has no quorum without it: start the other nodes first (%v)", id, err)
	}
	return nil
}
