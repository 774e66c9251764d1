package member

import (
	"context"
	"slices"
	"time"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm"
	"github.com/hawserfs/hawser/cluster/fsm/registry"
)

// deferAfter is how long a failover waits for a volume's quorum. It must be at least
// vfs.Config.Stale: relaxed reads bypass the fence gate for that long after the last
// contact with a quorum.
const deferAfter = 2 * time.Second

// fenceNodes fences the nodes' writers in every volume of this node's pool, or defers that where
// the volume does not respond. On success the fence gate reflects every deferred fence. A volume
// that is in another pool needs no fence, because a move fences all writers of the old pool.
func (fo *failover) fenceNodes(ctx context.Context, nodes ...cluster.NodeID) error {
	defer fo.gate.refresh()
	if len(nodes) == 0 {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, proposeTimeout)
	defer cancel()
	r, err := fo.groups.RegistryAt(ctx)
	if err != nil {
		return err
	}
	var open []registry.Volume
	for _, info := range volumesOf(r, r.NodePool(fo.cfg.Self)) {
		// A recovered volume may fail to open for a long time, and must not hold up the others.
		if _, err := fo.groups.Volume(info.ID); err == nil || !wasRecovered(info) {
			open = append(open, info)
		} else if err := fo.deferFence(ctx, info.ID, nodes); err != nil && !fo.groups.departed(info) {
			return err
		}
	}
	// All at once, so that volumes without a quorum cannot use up the time of the others.
	return fo.groups.forVolumes(ctx, open, len(open), func(ctx context.Context, v *Volume) error {
		attempt, cancel := context.WithTimeout(ctx, deferAfter)
		defer cancel()
		writers, err := liveWriters(attempt, v, nodes)
		if err == nil {
			err = fo.fenceWriters(attempt, v, writers)
		}
		if err == nil || attempt.Err() == nil || ctx.Err() != nil {
			return err
		}
		fo.log.Warn("a volume does not respond; its clients wait until its leader has fenced the replaced front-ends", "volume", v.Name(), "peers", nodes)
		return fo.deferFence(ctx, v.Info.ID, nodes)
	})
}

// deferFence leaves the fence of the nodes' writers to the volume's leader.
func (fo *failover) deferFence(ctx context.Context, id cluster.VolumeID, nodes []cluster.NodeID) error {
	for _, node := range nodes {
		if _, err := fo.groups.propose0(ctx, &registry.DeferFence{Volume: id, Node: node}); err != nil {
			return err
		}
	}
	return nil
}

// completeFence carries out the deferred fence of a volume that this node leads.
func (fo *failover) completeFence(v *Volume, r registry.View) error {
	if fo.gate.pending(v.Info.ID) == nil {
		return nil
	}
	return fo.step("completing a deferred fence", func(ctx context.Context) error {
		f := r.DeferredFence(v.Info.ID)
		writers, err := liveWriters(ctx, v, f.Nodes)
		if err != nil {
			return err
		}
		// If an earlier leader has completed it, these may be the writers of new front-ends.
		current, err := fo.groups.RegistryAt(ctx)
		if err != nil {
			return err
		}
		if now := current.DeferredFence(f.Volume); now.Version != f.Version || len(now.Nodes) == 0 {
			return nil
		}
		if err := fo.fenceWriters(ctx, v, writers); err != nil {
			return err
		}
		_, err = fo.groups.propose0(ctx, &registry.CompleteFence{Volume: f.Volume, Version: f.Version})
		return err
	})
}

// liveWriters returns the nodes' unfenced writers as of a read index.
func liveWriters(ctx context.Context, v *Volume, nodes []cluster.NodeID) (live []fsm.Writer, err error) {
	if err := v.Sync(ctx); err != nil {
		return nil, err
	}
	for _, w := range v.Machine.Writers() {
		if !w.Fenced && slices.Contains(nodes, w.Node) {
			live = append(live, w)
		}
	}
	return live, nil
}

func (fo *failover) fenceWriters(ctx context.Context, v *Volume, writers []fsm.Writer) error {
	for _, w := range writers {
		fo.log.Warn("fencing a replaced front-end", "peer", w.Node, "volume", v.Name())
		if _, err := propose(ctx, v.Group, &fsm.FenceWriter{Writer: w.ID}); err != nil {
			return err
		}
	}
	return nil
}
