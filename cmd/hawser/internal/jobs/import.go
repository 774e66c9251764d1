package jobs

import (
	"context"

	"github.com/hawserfs/hawser/cluster/member"
	"github.com/hawserfs/hawser/cmd/hawser/internal/jobs/durable"
	"github.com/hawserfs/hawser/cmd/hawser/internal/jobs/importer"
	"github.com/hawserfs/hawser/internal/wait"
)

// importHandler returns the Handler of importer.JobType.
func (cfg *Config) importHandler() Handler {
	downloads := new(importer.Downloads)
	return func(ctx context.Context, v *member.Volume, r *durable.Run) error {
		return importer.Importer{
			Volume: v, Open: cfg.Remotes.OpenForJob, Refreshed: cfg.Remotes.Refreshed, Report: cfg.Remotes.Report, Sleep: wait.Sleep,
			Logger: cfg.Logger, Downloads: downloads, Net: cfg.safetyNet(v),
		}.Run(ctx, r)
	}
}
