package shared

import (
	"context"

	"github.com/hawserfs/hawser/cluster/fsm/volume"
	"github.com/hawserfs/hawser/vfs"
)

// BeginReclaim precedes the reclaim of a lock during a grace period. It drops the conflicting locks of migrants.
// A recovery keeps those locks, although it may have missed their release. Each was in force until its release,
// so the reclaimed lock was granted after that.
func (id *Identity) BeginReclaim(ctx context.Context, f vfs.File, want vfs.Lock) error {
	for {
		r := vfs.NewRequest(ctx, vfs.Cred{})
		conflict, err := id.FS.TestLock(r, f, want)
		if conflict == nil || !volume.IsMigrant(conflict.Client) {
			return err
		}
		if err := id.FS.PutState(r, f, conflict.Note()); err != nil {
			return err
		}
		if err := id.FS.Unlock(r, f, *conflict); err != nil {
			return err
		}
	}
}

// EndReclaim deletes the note of a lock that has been reclaimed, so that no event reports the lock as lost.
func (id *Identity) EndReclaim(ctx context.Context, f vfs.File, got vfs.Lock) {
	err := id.FS.DropState(vfs.NewRequest(ctx, vfs.Cred{}), f, got.Note().Other, false)
	if err != nil {
		id.Logger.Debug("failed to delete the note of a reclaimed lock", "err", err)
	}
}
