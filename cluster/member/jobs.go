package member

import (
	"context"

	"github.com/hawserfs/hawser/cluster/fsm/volume"
)

// PutJob commits volume.PutJob, which needs cluster.Level5, and returns the stored record.
func (v *Volume) PutJob(ctx context.Context, j volume.Job) (volume.Job, error) {
	body, err := propose(ctx, v.Group, volume.PutJob{Job: j})
	if err != nil {
		return j, err
	}
	return volume.DecodeJob(body)
}

// DeleteJob commits volume.DeleteJob, which also stops the job.
func (v *Volume) DeleteJob(ctx context.Context, key volume.JobKey, id uint64) error {
	return v.Commit(ctx, volume.DeleteJob{JobKey: key, ID: id})
}
