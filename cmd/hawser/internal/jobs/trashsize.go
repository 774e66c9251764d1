package jobs

import (
	"context"

	"github.com/hawserfs/hawser/cluster/fsm/registry"
	"github.com/hawserfs/hawser/cluster/fsm/volume"
	"github.com/hawserfs/hawser/cluster/member"
	"github.com/hawserfs/hawser/cmd/hawser/internal/jobs/treescan"
	"github.com/hawserfs/hawser/datastore/pace"
	"github.com/hawserfs/hawser/internal/runner"
	"github.com/hawserfs/hawser/internal/wait"
)

// runTrashSizes counts each removed tree of a volume once, while this node leads it.
func (cfg *Config) runTrashSizes(ctx context.Context, v *member.Volume) {
	wake, limit := wait.NewSignal(), pace.New(previewRate)
	defer wakeOn[volume.EventRemovals](v, wake)()
	cfg.runOn(ctx, v, runner.Job{
		Name: "measuring removed trees", Leads: v.Group.IsLeader, LeaderChanged: v.Group.Watch, Wake: wake, Every: schedulePoll,
		Immediate: true, Quiet: true,
		Step: func(ctx context.Context) error {
			_, mirror := v.View().Mirror()
			if mirror || v.Record().State != registry.VolumeLive {
				return nil
			}
			for _, r := range v.View().Removals() {
				if _, known := v.View().RemovalSize(r.Ino); known || r.Freeing {
					continue
				}
				if err := measureRemoval(ctx, v, &r, limit); err != nil {
					return err
				}
			}
			return nil
		},
	})
}

func measureRemoval(ctx context.Context, v *member.Volume, r *volume.Removal, limit *pace.Limit) error {
	root, exists := v.View().Inode(r.Ino)
	if !exists {
		return nil
	}
	var size volume.Usage
	err := treescan.Scan{Source: treescan.Of(v.Machine), Attrs: true, Batch: func(files []treescan.File, visited int) error {
		for i := range files {
			size = size.WithName(&files[i].Attr)
		}
		return limit.Wait(ctx, visited)
	}}.Run(ctx, root)
	if now, ok := v.View().Removal(r.Ino); err != nil || !ok || now.Freeing { // then the scan has missed files
		return err
	}
	return commitPaced(ctx, v, volume.SizeRemoval{Ino: r.Ino, Size: size})
}
