package member

import (
	"context"

	"github.com/hawserfs/hawser/cluster/fsm/volume"
)

// ImportObjects commits c, and returns its outcomes.
func (v *Volume) ImportObjects(ctx context.Context, c volume.ImportObjects) ([]byte, error) {
	return propose(ctx, v.Group, c)
}

// PutJobWithSums is PutJob together with volume.RecordSums.
func (v *Volume) PutJobWithSums(ctx context.Context, j volume.Job, sums []volume.BlobSums) (volume.Job, error) {
	body, err := propose(ctx, v.Group, volume.RecordSums{Blobs: sums, Progress: &volume.PutJob{Job: j}})
	if err != nil {
		return j, err
	}
	return volume.DecodeJob(body)
}
