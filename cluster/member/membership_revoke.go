package member

import (
	"context"
	"fmt"
	"time"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm/registry"
	"github.com/hawserfs/hawser/internal/runner"
	"github.com/hawserfs/hawser/internal/wait"
)

// revokeTimeout bounds how long RemoveNode waits for the node to leave its groups.
const revokeTimeout = 45 * time.Second

// revokeRemoved revokes the keys of removed nodes. It fails while a group still lists
// one: the group may need that node's vote to change its membership.
func (ms *membership) revokeRemoved(ctx context.Context) error {
	r, err := ms.groups.Registry()
	if err != nil {
		return err
	}
	for _, key := range obsoleteKeys(r) {
		if node, _ := r.Node(key.ID); node.State == registry.NodeRemoved {
			if err := ms.checkRemoved(ctx, key.ID); err != nil {
				return err
			}
		}
		err := ms.trust.update(ctx, func(t *cluster.Trust) (bool, error) {
			return revoke(t, func(n cluster.TrustedNode) bool { return n.ID == key.ID && n.Incarnation == key.Incarnation }), nil
		})
		if err != nil {
			return err
		}
	}
	return nil
}

// awaitRevocation waits until the reachable nodes refuse a removed node. That node
// itself cannot observe this, and does not wait.
func (ms *membership) awaitRevocation(ctx context.Context, id cluster.NodeID) error {
	if ms.keys.trust().Mode == cluster.TLSOff || id == ms.cfg.Self {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, revokeTimeout)
	defer cancel()
	for {
		err := ms.revokeRemoved(ctx)
		if err == nil {
			ms.trust.publish(ctx, id)
			return nil
		}
		if !wait.Sleep(ctx, 100*time.Millisecond) {
			return fmt.Errorf("node %s is removed, but its key stays valid until it has left every group (see `hawser status`): %w", id, err)
		}
	}
}

// resumeRevocation completes interrupted removals on the leader of group 0. It is separate
// from the reconcile loop because it waits for the quorum of every group.
func (ms *membership) resumeRevocation(ctx context.Context) error {
	zero, err := ms.groups.group0()
	if err != nil || !zero.group.IsLeader() {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, proposeTimeout)
	defer cancel()
	return runner.Expected(ms.revokeRemoved(ctx)) // health reports each key that is still valid
}
