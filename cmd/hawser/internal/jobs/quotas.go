package jobs

import (
	"context"
	"time"

	"github.com/hawserfs/hawser/cluster/fsm/registry"
	"github.com/hawserfs/hawser/cluster/fsm/volume"
	"github.com/hawserfs/hawser/cluster/member"
	"github.com/hawserfs/hawser/internal/runner"
)

// runMetadataCount makes a volume's quotas count metadata, and then returns.
func (cfg *Config) runMetadataCount(ctx context.Context, v *member.Volume) {
	ctx, done := context.WithCancel(ctx)
	defer done()
	due := func() bool {
		if v.View().MetadataCounted() {
			done()
			return false
		}
		live := v.View().Formatted() && v.Record().State == registry.VolumeLive
		return live && v.Group.IsLeader()
	}
	cfg.runOn(ctx, v, runner.Job{
		Name: "counting metadata for quotas", Leads: due, LeaderChanged: v.Group.Watch, Every: time.Second, Immediate: true, Quiet: true,
		Recheck: func() time.Duration {
			if !v.View().Formatted() {
				return time.Second
			}
			return schedulePoll
		},
		Step: func(ctx context.Context) (err error) {
			for err == nil && due() {
				err = commitPaced(ctx, v, volume.CountMetadata{})
			}
			return err
		},
	})
}
