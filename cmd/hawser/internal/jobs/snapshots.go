package jobs

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm"
	"github.com/hawserfs/hawser/cluster/fsm/registry"
	"github.com/hawserfs/hawser/cluster/fsm/volume"
	"github.com/hawserfs/hawser/cluster/member"
	"github.com/hawserfs/hawser/internal/event"
	"github.com/hawserfs/hawser/internal/period"
	"github.com/hawserfs/hawser/internal/runner"
	"github.com/hawserfs/hawser/internal/wait"
)

const (
	snapshotTimeout = 10 * time.Second // of one command
	schedulePoll    = 10 * time.Second // no event announces that a scheduled snapshot is due
)

// runSnapshots runs the schedule, deletions and restores of a volume while this node leads
// it. The state machine holds their progress and ignores commands that are not due, so two
// leaders at once are safe.
func (cfg *Config) runSnapshots(ctx context.Context, v *member.Volume) {
	wake := wait.NewSignal()
	defer wakeOn[volume.EventSnapshots](v, wake)()
	cfg.runOn(ctx, v, runner.Job{
		Name: "snapshot maintenance", Leads: v.Group.IsLeader, LeaderChanged: v.Group.Watch, Wake: wake, Every: schedulePoll, Immediate: true,
		Step: func(ctx context.Context) error {
			progress, err := cfg.snapshotRound(ctx, v)
			if progress {
				wake.Notify()
			}
			return err
		},
	})
}

// snapshotRound commits each pending command once, and reports whether any succeeded.
func (cfg *Config) snapshotRound(ctx context.Context, v *member.Volume) (progress bool, err error) {
	commands := v.View().SnapshotSteps()
	if cfg.Member.Level() >= volume.FeatureDropTraces.Level && v.View().HasTraces() {
		commands = append(commands, volume.BeginTraces{Drop: true})
	}
	due, err := duePeriods(ctx, v)
	for _, p := range due {
		commands = append(commands, volume.RunSnapshotSchedule{Period: p})
	}
	for _, c := range commands {
		commit := commitPaced
		if c.Kind() == volume.KindStepRestore && !cfg.Member.Busy() { // a user waits for it, and no client
			commit = commitStep
		}
		switch e := commit(ctx, v, c); {
		case e == nil:
			progress = true
			if run, ok := c.(volume.RunSnapshotSchedule); ok {
				cfg.Logger.Info("ran the snapshot schedule", event.Snapshot.Attr(), "volume", v.Name(), "period", run.Period.String())
			}
		case errors.Is(e, cluster.ENOSPC) && c.Kind() == volume.KindRunSnapshotSchedule:
			err = fmt.Errorf("a scheduled snapshot would exceed the limit of %d: delete some snapshots", volume.MaxSnapshots)
		default:
			err = fmt.Errorf("%T%+v: %w", c, c, e)
		}
		if ctx.Err() != nil || !v.Group.IsLeader() {
			break
		}
	}
	return progress, err
}

// duePeriods returns the periods whose scheduled snapshot may be taken now.
func duePeriods(ctx context.Context, v *member.Volume) ([]period.Period, error) {
	due := v.View().DueSnapshots(v.Group.Now())
	if len(due) == 0 || v.Record().State != registry.VolumeLive { // a deleted volume keeps its snapshots
		return nil, nil
	}
	ctx, cancel := context.WithTimeout(ctx, snapshotTimeout)
	defer cancel()
	// A new leader may not have applied the command that began a grace period yet.
	err := v.Sync(ctx)
	if err != nil || graceEndsUnconfirmed(v) {
		return nil, err
	}
	return due, nil
}

// graceEndsUnconfirmed reports whether a scheduled run would end the grace period of a lowered
// schedule by its stamp, although that time is not confirmed. Any other run only replaces one snapshot.
func graceEndsUnconfirmed(v *member.Volume) bool {
	end := v.View().SnapshotGrace()
	return v.ConfirmedTime() < end && end <= v.Now()
}

// commitPaced commits c and then pauses for as long as that took, which leaves at least
// half of the state machine's time to clients.
func commitPaced(ctx context.Context, v *member.Volume, c fsm.Body) error {
	start := time.Now()
	err := commitStep(ctx, v, c)
	wait.Sleep(ctx, min(time.Since(start), snapshotTimeout-time.Since(start)))
	return err
}

func commitStep(ctx context.Context, v *member.Volume, c fsm.Body) error {
	ctx, cancel := context.WithTimeout(ctx, snapshotTimeout)
	defer cancel()
	return v.Commit(ctx, c)
}
