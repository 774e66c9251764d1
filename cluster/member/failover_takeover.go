package member

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm"
	"github.com/hawserfs/hawser/cluster/fsm/registry"
	"github.com/hawserfs/hawser/internal/event"
	"github.com/hawserfs/hawser/internal/mutation"
)

// fence fences the writers of lost nodes in a volume. Their clients keep their state;
// retire releases those that cannot fail over.
func (fo *failover) fence(v *Volume, r registry.View) (failures error) {
	now := fo.Now()
	for _, w := range v.Machine.Writers() {
		if node, ok := r.Node(w.Node); w.Fenced || !ok || !lost(node, now, fo.cfg.FenceAfter) {
			continue
		}
		fo.log.Warn("fencing the front-end of a lost node", event.Failover.Attr(), "peer", w.Node, "volume", v.Name())
		err := fo.step("fencing a writer", func(ctx context.Context) error {
			_, err := proposeAsLeader(ctx, v.Group, &fsm.FenceWriter{Writer: w.ID})
			return err
		})
		failures = errors.Join(failures, err)
	}
	return failures
}

// ClaimOwnIdentity implements [Node.ClaimOwnIdentity].
func (fo *failover) ClaimOwnIdentity(ctx context.Context) (registry.Identity, error) {
	own, err := fo.claim(ctx)
	if err != nil {
		return own, fmt.Errorf("claiming the identity of node %s: %w", fo.cfg.Self, err)
	}
	if err := fo.retry(ctx, "fencing this node's previous front-end", func() error { return fo.fenceNodes(ctx, fo.cfg.Self) }); err != nil {
		return own, fmt.Errorf("failed to fence the previous front-end of node %s: %w", fo.cfg.Self, err)
	}
	return own, nil
}

// claim reassigns this node's own identity and its floating addresses to it, in new epochs.
func (fo *failover) claim(ctx context.Context) (own registry.Identity, err error) {
	// The node's own identity comes first. Id 0 creates it if it is missing.
	mine := []registry.Identity{{}}
	r, err := fo.groups.RegistryAt(ctx)
	if err != nil {
		return own, err
	}
	if i, ok := r.OwnIdentity(fo.cfg.Self); ok {
		mine[0] = i
	}
	for _, i := range r.Identities() {
		if i.Floating() && i.Node == fo.cfg.Self && !i.Retired {
			mine = append(mine, i)
		}
	}
	for k, i := range mine {
		for {
			body, err := fo.groups.propose0(ctx, &registry.AssignIdentity{ID: i.ID, Node: fo.cfg.Self, Epoch: i.Epoch})
			now, malformed := registry.DecodeIdentity(body)
			if errors.Is(err, cluster.EFENCED) && malformed == nil && (k == 0 || now.Node == fo.cfg.Self) {
				i = now // our command was repeated, or raced with a change; retry
				continue
			}
			switch {
			case k > 0 && errors.Is(err, cluster.EFENCED), k > 0 && errors.Is(err, cluster.ENOENT), k > 0 && errors.Is(err, cluster.ECONFLICT):
			case err != nil:
				return own, err
			case malformed != nil:
				return own, malformed
			case k == 0:
				own = now
			}
			break
		}
	}
	return own, nil
}

// Takeover implements [Node.Takeover].
func (fo *failover) Takeover(ctx context.Context, id registry.Identity) error {
	if id.Node != fo.cfg.Self {
		return cluster.EFENCED.Errorf("identity %d is assigned to %q, not to node %s", id.ID, id.Node, fo.cfg.Self)
	}
	fence := slices.DeleteFunc(slices.Clone(id.Fence), func(node cluster.NodeID) bool { return node == fo.cfg.Self })
	return fo.retry(ctx, "taking over an identity", func() error {
		r, err := fo.groups.RegistryAt(ctx)
		if err != nil {
			return err
		}
		if now, ok := r.Identity(id.ID); !ok || now.Epoch != id.Epoch {
			return cluster.EFENCED.Errorf("identity %d was reassigned during the takeover", id.ID)
		}
		if mutation.TakeoverFences.Broken() {
			fence = nil
		}
		if err := fo.fenceNodes(ctx, fence...); err != nil {
			return err
		}
		if mutation.TakeoverKeepsLocks.Broken() && len(fence) > 0 {
			for _, c := range r.Clients(id.ID) {
				_ = fo.groups.eachVolume(ctx, r, id.Pool, func(ctx context.Context, v *Volume) error { return v.releaseClients(ctx, []uint64{c.ID}) })
			}
		}
		_, err = fo.groups.propose0(ctx, &registry.ServeIdentity{ID: id.ID, Epoch: id.Epoch})
		return err
	})
}
