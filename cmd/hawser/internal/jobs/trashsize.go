package jobs

import (
	"context"
	"slices"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm/registry"
	"github.com/hawserfs/hawser/cluster/fsm/volume"
	"github.com/hawserfs/hawser/cluster/member"
	"github.com/hawserfs/hawser/cmd/hawser/internal/jobs/treescan"
	"github.com/hawserfs/hawser/datastore/pace"
	"github.com/hawserfs/hawser/internal/runner"
	"github.com/hawserfs/hawser/internal/wait"
)

// runTrashSizes counts each removed tree of a volume once, and marks its files, while this node leads it.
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
				if err := cfg.measureRemoval(ctx, v, &r, limit); err != nil {
					return err
				}
			}
			return nil
		},
	})
}

func (cfg *Config) measureRemoval(ctx context.Context, v *member.Volume, r *volume.Removal, limit *pace.Limit) error {
	root, exists := v.View().Inode(r.Ino)
	if !exists {
		return nil
	}
	var size volume.Usage
	marks := volume.FeatureTrashMarks.Check(cfg.Member.Level()) == nil && !v.View().IsBin(r)
	names := volume.Tally[cluster.Ino]{}
	err := treescan.Scan{Source: treescan.Of(v.Machine), Attrs: true, Batch: func(files []treescan.File, visited int) error {
		var nameless []volume.RemovedFile
		for i := range files {
			a := &files[i].Attr
			size = size.WithName(a)
			if marks && a.Type == cluster.TypeRegular && names.IsLast(a.Ino, a.Nlink) {
				nameless = append(nameless, volume.RemovedFile{Ino: a.Ino, Names: a.Nlink})
			}
		}
		for step := range slices.Chunk(nameless, volume.MaxRemovedFiles) {
			now, ok := v.View().Removal(r.Ino)
			if !ok || now.Freeing || cfg.Member.MetadataFull(v.Info.ID) { // the marks take space in node.data
				break
			}
			if err := commitPaced(ctx, v, volume.SizeRemoval{Ino: r.Ino, Removed: r.Removed, Files: step}); err != nil {
				return err
			}
		}
		return limit.Wait(ctx, visited)
	}}.Run(ctx, root)
	if now, ok := v.View().Removal(r.Ino); err != nil || !ok || now.Freeing || now.Removed != r.Removed { // then the scan has missed files
		return err
	}
	return commitPaced(ctx, v, volume.SizeRemoval{Ino: r.Ino, Size: size})
}
