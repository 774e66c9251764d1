package cli

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"time"

	"github.com/dustin/go-humanize"
	"github.com/spf13/cobra"

	"github.com/hawserfs/hawser/cmd/hawser/internal/api"
	"github.com/hawserfs/hawser/cmd/hawser/internal/cli/tree"
	"github.com/hawserfs/hawser/cmd/hawser/internal/jobs/backup"
	"github.com/hawserfs/hawser/internal/bytename"
	"github.com/hawserfs/hawser/internal/parse"
	"github.com/hawserfs/hawser/internal/period"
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
	if j.Waiting || j.Gaps() != nil && !j.Options.Follow {
		return errors.New(describeBackupJob(j))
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
	if err := c.await(pending, func() { progress.show(describeBackupJob(*j)) }, refresh); err != nil {
		return fmt.Errorf("stopped waiting for the job without cancelling it (see `hawser backup status`): %w", err)
	}
	return nil
}

func backupKind(b *backup.Backup) string {
	kind := "incremental"
	if b.Full {
		kind = "full"
	}
	if b.Gaps != nil {
		kind += ", incomplete"
	}
	return kind
}

func backupProgress(j api.BackupJob) string {
	switch {
	case j.State == backup.Excluded:
		return "-"
	case j.Volume == backup.WholeCluster:
		return "the configuration"
	case j.Type == backup.TypePrune:
		return fmt.Sprintf("backups deleted: %d, %s freed", j.Backups, humanize.IBytes(j.Bytes))
	case j.Type == backup.TypeVerify && j.Incomplete > 0:
		return fmt.Sprintf("backups intact: %d, of which incomplete: %d, %s read", j.Backups, j.Incomplete, humanize.IBytes(j.Bytes))
	case j.Type == backup.TypeVerify:
		return fmt.Sprintf("backups intact: %d, %s read", j.Backups, humanize.IBytes(j.Bytes))
	case j.TotalFiles > 0:
		return fmt.Sprintf("%s of %s, files: %d of %d", humanize.IBytes(j.Bytes), humanize.IBytes(max(j.Bytes, j.TotalBytes)), j.Files, max(j.Files, j.TotalFiles))
	}
	return fmt.Sprintf("%s, files: %d", humanize.IBytes(j.Bytes), j.Files)
}

// backupSource shows the path of the volume or directory that a job backs up.
func backupSource(j api.BackupJob) bytename.Path {
	return bytename.Path("/" + j.Volume + string(j.Directory))
}

func describeBackupJob(j api.BackupJob) string {
	switch b := j.Last; {
	case j.State == backup.Excluded:
		return fmt.Sprintf("the backups at %s leave out volume %s; `hawser backup create` with --include %[2]s takes it back in", j.Location, j.Volume)
	case j.Error != "":
		return fmt.Sprintf("%s job for %s: %s: %s", j.Type, j.Location, j.State, quoteUnprintable(j.Error))
	case j.Waiting || b == nil:
		return fmt.Sprintf("%s job for %s: %s (%s)", j.Type, j.Location, j.State, backupProgress(j))
	case j.Volume == backup.WholeCluster:
		return strings.TrimSuffix(fmt.Sprintf("backup %d of the cluster's configuration is complete at %s; %s", b.Number, j.Location, backupSettings(j.Options)), "; ")
	case j.Type == backup.TypeBackup && b.Gaps != nil:
		return fmt.Sprintf("backup %d of %s at %s is incomplete: %s", b.Number, backupSource(j), j.Location, quoteUnprintable(b.Gaps.String()))
	case b.Gaps != nil:
		return fmt.Sprintf("%s has backup %d, but is incomplete: %s; those ranges read as zeros", quoteUnprintable(cmp.Or(j.Target, "/"+j.Volume)), b.Number, quoteUnprintable(b.Gaps.String()))
	case j.Type == backup.TypeExtract:
		return fmt.Sprintf("restored %s from backup %d, taken %s (%s)", quoteUnprintable(j.Target), b.Number, b.Time.Format(time.RFC3339), backupProgress(j))
	case j.Type == backup.TypeBackup:
		return strings.TrimSuffix(fmt.Sprintf("backup %d of %s is complete at %s (%s, %s sent); %s",
			b.Number, backupSource(j), j.Location, backupKind(b), humanize.IBytes(b.Sent), backupSettings(j.Options)), "; ")
	case j.Options.Follow:
		return fmt.Sprintf("/%s is read-only and follows %s; it has backup %d, taken %s", j.Volume, j.Location, b.Number, b.Time.Format(time.RFC3339))
	default:
		return fmt.Sprintf("/%s is writable; it has backup %d, taken %s", j.Volume, b.Number, b.Time.Format(time.RFC3339))
	}
}

func backupSettings(o backup.Options) string {
	var parts []string
	add := func(set bool, text string) {
		if set {
			parts = append(parts, text)
		}
	}
	add(o.Every > 0, fmt.Sprint("every ", parse.FormatDuration(o.Every)))
	add(o.Keep > 0, fmt.Sprint("keep ", o.Keep))
	add(o.Within > 0, fmt.Sprint("keep within ", parse.FormatDuration(o.Within)))
	for _, p := range period.All {
		add(o.Periods.Of(p) > 0, fmt.Sprintf("keep %d %v", o.Periods.Of(p), p))
	}
	add(o.MaxLag > 0, fmt.Sprint("max lag ", o.MaxLag))
	add(o.Rate > 0, humanize.IBytes(o.Rate)+"/s")
	add(o.OmitJunctions, "without junctions")
	add(o.Key != "", "encrypted with key "+o.Key)
	return strings.Join(parts, ", ")
}

func backupRows(t io.Writer, jobs []api.BackupJob) {
	fmt.Fprintln(t, "JOB\tVOLUME\tDEST\tSTATE\tBACKUP\tLAG\tPROGRESS\tSETTINGS")
	for _, j := range jobs {
		last, lag := "-", "-"
		if j.Last != nil {
			last = fmt.Sprint(j.Last.Number)
		}
		if j.Lag > 0 {
			lag = j.Lag.Round(time.Second).String()
		}
		if j.Type == backup.TypeVerify || j.Type == backup.TypePrune {
			j.Volume = "-"
		}
		if j.Directory != nil {
			j.Volume = backupSource(j).String()
		}
		progress := backupProgress(j)
		if tree.AwaitsJunctions(j) {
			progress += "; without its lifecycle rules, and the seals above its junctions"
		}
		fmt.Fprintf(t, "%s\t%s\t%s\t%s\t%s\t%s\t%s\t%s\n", j.Type, j.Volume, j.Location, j.State, last, lag, progress, backupSettings(j.Options))
	}
}
