package jobs

import (
	"context"

	"github.com/hawserfs/hawser/cluster/member"
	"github.com/hawserfs/hawser/cmd/hawser/internal/jobs/safety"
)

// safetyNet returns the net through which the jobs of a volume delete.
func (cfg *Config) safetyNet(v *member.Volume) safety.Net {
	return safety.Net{Volume: v, Level: cfg.Member.Level, ClusterPaused: cfg.deletionsPaused}
}

// deletionsPaused implements safety.Net.ClusterPaused.
func (cfg *Config) deletionsPaused(ctx context.Context) (bool, error) {
	ctx, cancel := context.WithTimeout(ctx, dirtyTimeout)
	defer cancel()
	r, err := cfg.Member.RegistryAt(ctx)
	return err == nil && r.DeletionsPaused(), err
}
