package jobs

import (
	"cmp"
	"context"
	"time"

	"github.com/hawserfs/hawser/cluster/fsm/registry"
	"github.com/hawserfs/hawser/cluster/member"
	"github.com/hawserfs/hawser/cmd/hawser/internal/jobs/backup"
	"github.com/hawserfs/hawser/cmd/hawser/internal/jobs/durable"
	"github.com/hawserfs/hawser/cmd/hawser/internal/jobs/inner"
	"github.com/hawserfs/hawser/internal/runner"
)

const (
	junctionPoll = 2 * time.Second
	// junctionTimeout allows for a node that does not respond, for which each step waits a lease.
	junctionTimeout = 5 * time.Minute
)

// runJunctions completes the changes of a volume's junctions that a command has left unfinished, and
// makes the schedules of release 0.7 include junctions, while this node leads the volume.
func (cfg *Config) runJunctions(ctx context.Context, v *member.Volume) {
	cfg.runOn(ctx, v, runner.Job{
		Name: "junctions", Leads: v.Group.IsLeader, LeaderChanged: v.Group.Watch, Every: junctionPoll,
		Step: func(ctx context.Context) error {
			if v.Record().State != registry.VolumeLive {
				return nil
			}
			ctx, cancel := context.WithTimeout(ctx, junctionTimeout)
			defer cancel()
			err := cfg.Member.Junctions().Settle(ctx, v)
			return cmp.Or(inner.DefaultInSnapshots(ctx, v), backup.DefaultJunctions(ctx, v), err)
		},
	})
}

// innerVolumes returns the function that lists the volumes in the junctions of v.
func (cfg *Config) innerVolumes(v *member.Volume) inner.Lister {
	return func(ctx context.Context) ([]inner.Volume, error) {
		pins := v.View().Junctions()
		if len(pins) == 0 {
			return nil, nil
		}
		r, err := cfg.Member.RegistryAt(ctx)
		if err != nil {
			return nil, err
		}
		return inner.Of(pins, r), nil
	}
}

// HandleInnerSnapshots registers the job that passes a snapshot schedule on to the volumes in junctions.
func (j *Jobs) HandleInnerSnapshots(raise inner.RaiseFunc) {
	j.Handle(inner.JobType, func(ctx context.Context, v *member.Volume, r *durable.Run) error {
		return inner.PassOnSnapshots(ctx, r, v, j.cfg.innerVolumes(v), raise)
	})
}
