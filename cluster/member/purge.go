package member

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"time"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm/registry"
)

// Purged reports whether this node has applied that a volume is purged.
func (n *Node) Purged(id cluster.VolumeID) bool {
	r, err := n.Registry()
	if err != nil {
		return false
	}
	v, ok := r.Volume(id)
	return ok && v.State == registry.VolumePurged
}

// purgeDue decides, as the leader of group 0, that the deleted volumes whose time is
// over don't come back.
func (n *Node) purgeDue(r registry.View) {
	now := cluster.Time(time.Now().UnixNano())
	for _, v := range r.Volumes() {
		if v.State != registry.VolumeDeleted || now < v.Until {
			continue
		}
		n.log.Warn("a deleted volume is purged, for its time is over", "volume", v.Name, "id", uint32(v.ID))
		n.step("purging a volume", func(ctx context.Context) error {
			_, err := n.propose0(ctx, &registry.PurgeVolume{ID: v.ID})
			return err
		})
	}
}

// emptyHands drops the locks and opens that clients have in a deleted volume, as its
// leader: nobody can give them back there.
func (n *Node) emptyHands(v *Volume) {
	if v.Record().State != registry.VolumeDeleted {
		return
	}
	n.step("releasing the clients of a deleted volume", func(ctx context.Context) error {
		for {
			client, ok := v.View().AnyClient()
			if !ok {
				return nil
			}
			if err := v.releaseClients(ctx, []uint64{client}); err != nil {
				return err
			}
		}
	})
}

// removePurged ends the group of a purged volume here, and removes what this node has of
// it. That the volume is purged is made durable first: otherwise a node that crashed now
// could take it for one that it has yet to open, and begin its group anew.
func (n *Node) removePurged(info registry.Volume) {
	n.mu.Lock()
	begun := n.removed[info.ID]
	n.removed[info.ID] = true
	v := n.volumes[info.ID]
	delete(n.volumes, info.ID)
	n.mu.Unlock()
	if begun {
		return
	}
	// Whoever reads the volume's state is waited for, and the duties don't wait with it.
	n.wg.Go(func() {
		err := n.removeGroup(info.ID, v)
		if err == nil {
			return
		}
		n.log.Error("what is left of a purged volume can't be removed; it will be tried again", "volume", info.Name, "err", err)
		sleep(n.ctx, pauseAfter)
		n.mu.Lock()
		defer n.mu.Unlock()
		delete(n.removed, info.ID)
	})
}

func (n *Node) removeGroup(id cluster.VolumeID, v *Volume) error {
	if v != nil {
		v.end()
		if err := (&groupMember{group: v.Group, machine: v.Machine}).close(); err != nil {
			n.log.Warn("the group of a purged volume did not end in order", "id", uint32(id), "err", err)
		}
	}
	if err := os.RemoveAll(asideDir(n.cfg.Dir, id)); err != nil {
		return err
	}
	dir := n.groupDir(id)
	if _, err := os.Stat(dir); errors.Is(err, os.ErrNotExist) {
		return nil
	}
	zero, err := n.group0()
	if err != nil {
		return err
	}
	if _, _, err := zero.machine.Flush(); err != nil {
		return err
	}
	if err := os.RemoveAll(dir); err != nil {
		return err
	}
	n.log.Info("what was here of a purged volume's group is removed", "id", uint32(id))
	return syncDir(filepath.Dir(dir))
}
