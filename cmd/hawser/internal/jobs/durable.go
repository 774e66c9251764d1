package jobs

import (
	"context"

	"github.com/hawserfs/hawser/cluster/member"
	"github.com/hawserfs/hawser/cmd/hawser/internal/jobs/durable"
)

// A Handler is a durable.Handler for any volume.
type Handler func(ctx context.Context, v *member.Volume, r *durable.Run) error

// durableJobs runs the job records of the volumes that this node maintains.
type durableJobs struct {
	cfg      *Config
	handlers map[string]Handler
}

// Handle registers the handler of a type of job record. Call it before StartVolume.
func (j *Jobs) Handle(jobType string, h Handler) { j.durable.handlers[jobType] = h }

func (d durableJobs) run(ctx context.Context, v *member.Volume) {
	runner := durable.Runner{
		Records: v, Listen: v.Machine.Listen, Leads: func() bool { return d.cfg.maintains(v) },
		Handlers: map[string]durable.Handler{}, Logger: d.cfg.Logger.With("volume", v.Name()),
	}
	for jobType, h := range d.handlers {
		runner.Handlers[jobType] = func(ctx context.Context, r *durable.Run) error { return h(ctx, v, r) }
	}
	runner.Run(ctx)
}
