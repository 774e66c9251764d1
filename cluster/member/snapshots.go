package member

import (
	"context"

	"github.com/hawserfs/hawser/cluster/fsm"
	"github.com/hawserfs/hawser/cluster/fsm/volume"
)

// CreateSnapshot commits volume.CreateSnapshot.
func (v *Volume) CreateSnapshot(ctx context.Context, name string) (volume.SnapshotID, error) {
	id, err := v.proposeForID(ctx, volume.CreateSnapshot{Name: name})
	return volume.SnapshotID(id), err
}

// BeginRestore commits c and returns the restore's ID. The volume's leader does the rest.
func (v *Volume) BeginRestore(ctx context.Context, c volume.BeginRestore) (uint64, error) {
	return v.proposeForID(ctx, c)
}

// Commit commits an idempotent command without a result, such as volume.DeleteSnapshot, and
// waits until this node has applied it.
func (v *Volume) Commit(ctx context.Context, c fsm.Body) error {
	_, err := propose(ctx, v.Group, c)
	return err
}

func (v *Volume) proposeForID(ctx context.Context, c fsm.Body) (uint64, error) {
	body, err := propose(ctx, v.Group, c)
	if err != nil {
		return 0, err
	}
	return volume.DecodeID(body)
}
