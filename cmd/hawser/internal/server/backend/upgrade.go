package backend

import (
	"context"

	"github.com/hawserfs/hawser/cluster/member"
)

// UpgradeStatus asks every node for its feature levels.
func (b *Backend) UpgradeStatus(ctx context.Context) (member.UpgradeStatus, error) {
	return b.cfg.Member.Upgrade().Status(ctx)
}

// FinishUpgrade raises the cluster to the newest feature level, if every node supports it.
func (b *Backend) FinishUpgrade(ctx context.Context) (member.UpgradeStatus, error) {
	return b.cfg.Member.Upgrade().Finish(ctx)
}
