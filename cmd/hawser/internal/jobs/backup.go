package jobs

import (
	"context"

	"github.com/hawserfs/hawser/cluster/member"
	"github.com/hawserfs/hawser/cmd/hawser/internal/jobs/backup"
	"github.com/hawserfs/hawser/cmd/hawser/internal/jobs/durable"
)

// HandleBackups registers the backup jobs, which may use the given directories.
func (j *Jobs) HandleBackups(directories []string, calls backup.InnerCalls) {
	cfg := j.cfg
	run := func(ctx context.Context, v *member.Volume, r *durable.Run) error {
		writer, err := cfg.writer(ctx, v.Info.ID)
		if err != nil {
			return err
		}
		return backup.Worker{
			Volume: v, Writer: writer, Host: j.newBackupHost(v, writer), Logger: cfg.Logger,
			Stores:   cfg.backupStores(directories),
			ReadBlob: cfg.blobsOf(v), Inner: cfg.innerVolumes(v), InnerCalls: calls,
		}.Run(ctx, r)
	}
	for _, jobType := range backup.Types {
		j.Handle(jobType, run)
	}
}

func (cfg *Config) backupStores(directories []string) backup.Stores {
	return backup.Stores{
		Node: cfg.Member.Self(), Cluster: cfg.Member.Obituary().Cluster, Recovered: cfg.Member.WasRecovered,
		Remote: cfg.Remotes.OpenForJob, Keys: cfg.Remotes, Directories: directories,
	}
}
