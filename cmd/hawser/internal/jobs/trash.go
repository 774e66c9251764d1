package jobs

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm/registry"
	"github.com/hawserfs/hawser/cluster/fsm/volume"
	"github.com/hawserfs/hawser/cluster/member"
	"github.com/hawserfs/hawser/cmd/hawser/internal/jobs/safety"
	"github.com/hawserfs/hawser/internal/runner"
	"github.com/hawserfs/hawser/internal/wait"
)

// A client's command can wait behind one step, so a step takes about as long as a commit. The front-end's reaper
// frees the unlinked files. Their numbers are scattered, so each further round of it would pass over all deleted keys.
const (
	freeStep = 64 // names
	freeTurn = 64 // steps, after which the next removal has its turn
)

// maxBins leaves places in a volume's trash for new bins.
const maxBins = volume.MaxRemovals * 8 / 10

// runTrash frees the removed trees of a volume that are due, while this node leads it. The state
// machine holds the progress and refuses a removal that is not due, so two leaders at once are safe.
func (cfg *Config) runTrash(ctx context.Context, v *member.Volume) {
	wake := wait.NewSignal()
	defer wakeOn[volume.EventRemovals](v, wake)()
	cfg.runOn(ctx, v, runner.Job{
		Name: "freeing removed trees", Leads: v.Group.IsLeader, LeaderChanged: v.Group.Watch, Wake: wake, Every: schedulePoll, Immediate: true,
		Step: func(ctx context.Context) (err error) {
			err = cfg.yieldBins(ctx, v)
			for _, r := range cfg.dueRemovals(v) {
				if failure := cfg.freeRemoval(ctx, v, r); failure != nil {
					err = fmt.Errorf("failed to free the removed %q: %w", "/"+v.Name()+r.Path, failure)
				} else {
					wake.Notify()
				}
				if ctx.Err() != nil || !v.Group.IsLeader() {
					break
				}
			}
			return err
		},
		Progress: func() string {
			if due := cfg.dueRemovals(v); len(due) > 0 {
				return fmt.Sprintf("%d due; %d files of the oldest are freed", len(due), due[0].Freed.Inodes)
			}
			return ""
		},
	})
}

// dueRemovals returns the removals to free now. A mirror and a deleted volume keep theirs.
func (cfg *Config) dueRemovals(v *member.Volume) []volume.Removal {
	if _, mirror := v.View().Mirror(); mirror || v.Record().State != registry.VolumeLive {
		return nil
	}
	settings, err := cfg.Member.Registry()
	return safety.Expired(v.View(), v.ConfirmedTime(), err != nil || settings.DeletionsPaused())
}

// yieldBins begins to free bins before they are due, if a volume is short of space or of places in its trash.
func (cfg *Config) yieldBins(ctx context.Context, v *member.Volume) error {
	bins := slices.DeleteFunc(cfg.Data.YieldingBins(v), func(r volume.Removal) bool { return r.Freeing })
	if len(bins) == 0 {
		return nil
	}
	if !cfg.Data.MetadataFull(v.Info.ID) {
		cfg.Data.Returning.RelieveScarcity(ctx, v)
		bins = bins[:max(0, len(bins)-maxBins)]
	}
	for _, r := range bins {
		if err := cfg.Data.Yield(ctx, v, &r); err != nil {
			return err
		}
	}
	return nil
}

// freeRemoval takes one turn at freeing a removal.
func (cfg *Config) freeRemoval(ctx context.Context, v *member.Volume, r volume.Removal) error {
	// Group 0 stores the exports, so one can be added between the check of a removal and its commit.
	records, err := cfg.Member.Registry()
	if err != nil {
		return err
	}
	exported := records.AttachedDirs(v.Info.ID, "/"+v.Name()+r.Path)
	for _, e := range cfg.Member.Exports().Table().Exports {
		if e.Dir.Volume == v.Info.ID {
			exported = append(exported, e.Dir.Ino)
		}
	}
	if _, errno := v.View().RemovalObstacle(r.Ino, exported); errno == cluster.ECONFLICT {
		return errors.New("it was exported during its removal: run `hawser export remove`, or `hawser rm undo`")
	}
	datesHolds := volume.FeatureTrashMarks.Check(cfg.Member.Level()) == nil
	for range freeTurn {
		if err := commitPaced(ctx, v, volume.FreeRemoval{Ino: r.Ino, Max: freeStep, DatesHolds: datesHolds}); err != nil {
			return err
		}
		if _, ok := v.View().Removal(r.Ino); !ok {
			cfg.Logger.Info("freed a removed tree", "path", "/"+v.Name()+r.Path)
			break
		}
	}
	return nil
}
