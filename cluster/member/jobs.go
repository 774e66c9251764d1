package member

import (
	"context"

	"github.com/hawserfs/hawser/cluster/fsm/volume"
)

// PutJob commits volume.PutJob, and returns the stored record.
func (v *Volume) PutJob(ctx context.Context, j volume.Job) (volume.Job, error) {
	body, err := propose(ctx, v.Group, volume.PutJob{Job: j})
	if err != nil {
		return j, err
	}
	return volume.DecodeJob(body)
}
