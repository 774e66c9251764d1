package member

import (
	"context"

	"github.com/hawserfs/hawser/cluster/fsm/volume"
)

// RemoveQuota commits volume.RemoveQuota.
func (v *Volume) RemoveQuota(ctx context.Context, target volume.QuotaTarget) error {
	_, err := propose(ctx, v.Group, volume.RemoveQuota{Target: target})
	return err
}
