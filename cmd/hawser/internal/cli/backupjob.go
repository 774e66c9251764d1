package cli

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"time"

	"github.com/spf13/cobra"

	"github.com/hawserfs/hawser/cmd/hawser/internal/api"
	"github.com/hawserfs/hawser/cmd/hawser/internal/cli/tree"
	"github.com/hawserfs/hawser/cmd/hawser/internal/jobs/backup"
	"github.com/hawserfs/hawser/cmd/hawser/internal/observe/listing"
)

const (
	backupTimeout = 2 * time.Minute // of one request
	// backupPatience is the number of failed attempts, over 30 s or more, that ends the waiting.
	backupPatience = 6
)

// backupJobCommand makes cmd start a job and wait for it.
func backupJobCommand(cmd *cobra.Command, start func(context.Context, *call) (api.BackupJob, error)) *cobra.Command {
	noWait := cmd.Flags().Bool("no-wait", false, "do not wait for the job")
	return withJSON(action(cmd, backupTimeout, func(ctx context.Context, c *call) error {
		j, err := start(ctx, c)
		if err == nil && !*noWait {
			err = awaitBackupJob(c, &j)
		}
		if err != nil {
			return err
		}
		result := backupResult{BackupJob: j}
		var failure error
		if !*noWait {
			failure = backupFailure(j)
		}
		if j.Type == backup.TypeBackup && j.Options.Junctions && !j.Waiting && !*noWait {
			result.Inner, err = tree.AwaitBackups(cmd.Context(), &c.Endpoints, j, finishJob(c))
		}
		if j.Volume == backup.WholeCluster && !j.Waiting && !*noWait {
			result.Inner, err = tree.AwaitClusterBackups(cmd.Context(), &c.Endpoints, j, finishJob(c))
		}
		return errors.Join(failure, err, printResult(cmd, result, func(w io.Writer) {
			writeJobs(c, w, append([]api.BackupJob{j}, result.Inner...))
		}))
	}))
}

// A backupResult is a job, with those of the volumes in its junctions.
type backupResult struct {
	api.BackupJob
	Inner []api.BackupJob `json:"inner,omitempty"`
}

// backupFailure returns an error if a job that was awaited has not done all its work.
func backupFailure(j api.BackupJob) error {
	if j.Type == backup.TypeExtract && j.State == backup.Retrying {
		return fmt.Errorf("%s. The restore goes on once the cause is removed. To stop it, run `hawser backup cancel %s --job extract`",
			listing.BackupJob(j), j.Location)
	}
	if j.Waiting || j.Gaps() != nil && !j.Options.Follow {
		return errors.New(listing.BackupJob(j))
	}
	return nil
}

func awaitBackupJob(c *call, j *api.BackupJob) error {
	refresh := func(ctx context.Context) error {
		jobs, err := c.BackupJobs(ctx, j.Volume)
		if i := slices.IndexFunc(jobs, func(x api.BackupJob) bool { return x.ID == j.ID }); i >= 0 {
			*j = jobs[i]
		} else if err == nil {
			j.State = backup.Cancelled
		}
		return err
	}
	pending := func() bool { return j.Waiting && !j.Ended() && j.Failures < backupPatience }
	progress := progressLog{w: c.errOut}
	if err := c.await(pending, func() { progress.show(listing.BackupJob(*j)) }, refresh); err != nil {
		return fmt.Errorf("stopped waiting for the job without cancelling it (see `hawser backup status`): %w", err)
	}
	return nil
}
