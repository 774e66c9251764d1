package jobs

import (
	"context"

	"github.com/hawserfs/hawser/cluster/fsm/volume"
	"github.com/hawserfs/hawser/cluster/member"
	"github.com/hawserfs/hawser/cmd/hawser/internal/jobs/backup"
	"github.com/hawserfs/hawser/cmd/hawser/internal/jobs/durable"
	"github.com/hawserfs/hawser/cmd/hawser/internal/jobs/migrate"
)

// A Handler is a durable.Handler for any volume.
type Handler func(ctx context.Context, v *member.Volume, r *durable.Run) error

// Handle registers the handler of a type of job record. Call it before StartVolume.
func (j *Jobs) Handle(jobType string, h Handler) { j.handlers[jobType] = h }

// runRecords runs a volume's job records while this node maintains it.
func (j *Jobs) runRecords(ctx context.Context, v *member.Volume) {
	s := durable.Scheduler{Records: v, Title: migrate.Title, Handlers: map[string]durable.Handler{}, Logger: j.cfg.Logger.With("volume", v.Name())}
	s.Early = func(record volume.Job) bool {
		return record.Type == backup.TypeBackup && j.cfg.backupStores(nil).MayHaveToStop(v, record)
	}
	s.Cancelled = func(record volume.Job) bool { return backup.IsCancelled(v, record) }
	for jobType, h := range j.handlers {
		s.Handlers[jobType] = func(ctx context.Context, r *durable.Run) error { return h(ctx, v, r) }
	}
	job := s.Job(func() bool { return j.cfg.maintains(v) })
	defer wakeOn[volume.EventJobs](v, job.Wake)()
	j.cfg.runOn(ctx, v, job)
}
