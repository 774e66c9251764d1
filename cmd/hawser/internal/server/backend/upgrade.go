package backend

import (
	"context"

	"github.com/hawserfs/hawser/cluster/member"
)

// UpgradeStatus implements api.Upgrading.
func (b *Backend) UpgradeStatus(ctx context.Context) (member.UpgradeStatus, error) {
	return b.cfg.Member.Upgrade().Status(ctx)
}

// FinishUpgrade implements api.Upgrading.
func (b *Backend) FinishUpgrade(ctx context.Context) (member.UpgradeStatus, error) {
	return b.cfg.Member.Upgrade().Finish(ctx)
}
