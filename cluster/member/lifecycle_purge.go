package member

import (
	"context"
	"errors"
	"os"
	"path/filepath"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm/registry"
	"github.com/hawserfs/hawser/cluster/fsm/volume"
	"github.com/hawserfs/hawser/internal/event"
	"github.com/hawserfs/hawser/internal/fsync"
	"github.com/hawserfs/hawser/internal/mutation"
	"github.com/hawserfs/hawser/internal/runner"
	"github.com/hawserfs/hawser/internal/wait"
)

// purgeDue purges the deleted volumes whose retention has ended. It runs on the leader of group
// 0.
func (vl *volumeLifecycle) purgeDue(r registry.View) (failures error) {
	now := vl.clock.Confirmed()
	for _, v := range r.Volumes() {
		if v.State != registry.VolumeDeleted || now < v.Until {
			continue
		}
		vl.log.Warn("purging a deleted volume: its retention period has ended", event.Admin.Attr(), "volume", v.Name, "id", uint32(v.ID))
		err := vl.step("purging a volume", func(ctx context.Context) error {
			_, err := vl.groups.propose0(ctx, &registry.PurgeVolume{ID: v.ID})
			return err
		})
		failures = errors.Join(failures, err)
	}
	return failures
}

// clientToRelease returns a client whose state a deleted volume must drop. NFSv4 clients cannot release
// their state there, and learn of its loss. An NFSv3 host would not, so it keeps its locks; see vfs.Deleted.
func (v *Volume) clientToRelease() (client uint64, ok bool) {
	client, ok = v.View().AnyClient()
	if ok && mutation.DeletionKeepsLocks.Holds() && cluster.IsNLMClient(client) {
		return v.View().NextClient(cluster.LastNLMClient + 1)
	}
	return client, ok
}

// releaseDeleted releases each clientToRelease of a deleted volume. It runs on the volume's leader.
func (vl *volumeLifecycle) releaseDeleted(v *Volume) error {
	if v.Record().State != registry.VolumeDeleted {
		return nil
	}
	return vl.step("releasing the clients of a deleted volume", func(ctx context.Context) error {
		for {
			client, ok := v.clientToRelease()
			if !ok {
				return nil
			}
			if client == volume.NoteClient {
				if err := v.restoreHostLocks(ctx); err != nil {
					return err
				}
			}
			if err := v.releaseClients(ctx, []uint64{client}); err != nil {
				return err
			}
		}
	})
}

// restoreHostLocks gives NFSv3 hosts the locks back that a recovery has dropped, because nobody can reclaim a lock in
// a deleted volume. A lock that its host has released since the recovered state then stays until an administrator breaks it.
func (v *Volume) restoreHostLocks(ctx context.Context) error {
	if !mutation.DeletionKeepsLocks.Holds() {
		return nil
	}
	for _, lock := range v.View().HostLocksToRestore() {
		// A refusal leaves the range to a lock that was reclaimed before the deletion, or concerns a file that is gone.
		err := v.Commit(ctx, lock)
		refused := errors.Is(err, cluster.ELOCKED) || errors.Is(err, cluster.EDELEG) || errors.Is(err, cluster.ESTALE)
		if err != nil && !refused {
			return err
		}
	}
	return nil
}

// removePurged closes a purged volume's group and deletes the local replica. It first makes the
// purge durable in group 0. Otherwise, after a crash, the node could mistake the volume for a
// new one and create its group again.
func (vl *volumeLifecycle) removePurged(info registry.Volume) {
	vl.mu.Lock()
	begun := vl.removed[info.ID]
	vl.removed[info.ID] = true
	vl.mu.Unlock()
	v := vl.groups.dropVolume(info.ID)
	if begun {
		return
	}
	// Closing waits for the volume's readers, which must not block the reconcile loop.
	vl.wg.Go(func() {
		err := vl.removeGroup(info.ID, v)
		vl.record(runner.Task{Name: "replica purge", ID: uint32(info.ID), Subject: info.Title}, err)
		if err == nil {
			return
		}
		wait.Sleep(vl.ctx, pauseAfter)
		vl.mu.Lock()
		defer vl.mu.Unlock()
		delete(vl.removed, info.ID)
	})
}

// closeVolume stops a replica that is about to be deleted.
func (vl *volumeLifecycle) closeVolume(v *Volume) {
	v.end()
	v.replica.Discard()
	if err := (&groupMember{group: v.Group, machine: v.Machine}).close(); err != nil {
		vl.log.Warn("failed to close a volume's group", "id", uint32(v.Info.ID), "err", err)
	}
}

func (vl *volumeLifecycle) removeGroup(id cluster.VolumeID, v *Volume) error {
	if v != nil {
		vl.closeVolume(v)
	}
	if err := os.RemoveAll(asideDir(vl.cfg.Dir, id)); err != nil {
		return err
	}
	dir := vl.groupDir(id)
	if _, err := os.Stat(dir); errors.Is(err, os.ErrNotExist) {
		return nil
	}
	zero, err := vl.groups.group0()
	if err != nil {
		return err
	}
	if _, _, err := zero.machine.Flush(); err != nil {
		return err
	}
	if err := os.RemoveAll(dir); err != nil {
		return err
	}
	vl.log.Info("removed the replica of a purged volume", "id", uint32(id))
	return fsync.Dir(filepath.Dir(dir))
}
