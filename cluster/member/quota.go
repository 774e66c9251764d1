package member

import (
	"context"

	"github.com/hawserfs/hawser/cluster/fsm/volume"
)

// SetQuota commits volume.SetQuota, which needs cluster.Level4. The leader's front-end
// counts the existing files.
func (v *Volume) SetQuota(ctx context.Context, target volume.QuotaTarget, limits volume.Limits) error {
	_, err := propose(ctx, v.Group, volume.SetQuota{Target: target, Limits: limits})
	return err
}

// RemoveQuota commits volume.RemoveQuota, which needs cluster.Level4.
func (v *Volume) RemoveQuota(ctx context.Context, target volume.QuotaTarget) error {
	_, err := propose(ctx, v.Group, volume.RemoveQuota{Target: target})
	return err
}
