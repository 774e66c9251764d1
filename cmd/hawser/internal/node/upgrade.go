package node

import (
	"context"

	"github.com/hawserfs/hawser/cluster/member"
)

// UpgradeStatus implements admin.Upgrading.
func (b *backend) UpgradeStatus(ctx context.Context) (member.UpgradeStatus, error) {
	return b.n.member.Upgrade().Status(ctx)
}

// FinishUpgrade implements admin.Upgrading.
func (b *backend) FinishUpgrade(ctx context.Context) (member.UpgradeStatus, error) {
	return b.n.member.Upgrade().Finish(ctx)
}
