package cli

import (
	"context"
	"errors"
	"fmt"
	"io"
	"path"
	"slices"
	"time"

	"github.com/spf13/cobra"

	"github.com/hawserfs/hawser/cmd/hawser/internal/api"
	"github.com/hawserfs/hawser/cmd/hawser/internal/cli/tree"
	"github.com/hawserfs/hawser/cmd/hawser/internal/jobs/backup"
	"github.com/hawserfs/hawser/cmd/hawser/internal/jobs/inner"
)

// isWholeCluster reports whether an argument stands for the cluster, and not for a volume.
func isWholeCluster(arg string) bool { return path.Clean(arg) == backup.WholeCluster }

func createClusterBackup(ctx context.Context, c *call, req api.CreateBackupRequest) (api.BackupJob, error) {
	job, err := c.CreateClusterBackup(ctx, req)
	writeGrace(c.errOut, job.GraceUntil)
	if err == nil && job.Options.Key == "" && req.Key == "" {
		fmt.Fprintf(c.errOut, "warning: the backups at %s are not encrypted, so they omit the keys and the remotes' credentials: "+
			"use a new destination with --key NAME, or confirm with --key none\n", job.Location)
	}
	return job, err
}

// noteLostSeals names the volumes whose seals and rules were waiting for a cancelled restore of the whole cluster.
func noteLostSeals(ctx context.Context, c *call, cancelled []api.BackupJob) {
	if !slices.ContainsFunc(cancelled, func(j api.BackupJob) bool { return j.Type == backup.TypeRestore }) {
		return
	}
	jobs, _ := c.BackupJobs(allowPartial(ctx, new(error)), "") // the command has succeeded in any case
	var lacking, running []string
	for _, j := range jobs {
		switch {
		case j.AwaitsJunctions():
			lacking = append(lacking, j.Volume)
		case j.Type == backup.TypeRestore && !j.Ended() && !j.Options.Follow:
			running = append(running, j.Volume)
		}
	}
	slices.Sort(lacking)
	slices.Sort(running)
	if len(lacking) > 0 {
		fmt.Fprintf(c.errOut, "warning: the lifecycle rules of %s, and the seals above the junctions there, are not restored: set them again\n",
			inner.Names(lacking))
	}
	if len(running) > 0 {
		fmt.Fprintf(c.errOut, "warning: the restore of %s continues, but may omit seals and lifecycle rules: see `hawser backup status` afterwards\n",
			inner.Names(running))
	}
}

// withClusterRestore makes `backup restore DEST /` restore the whole cluster.
func withClusterRestore(cmd *cobra.Command, request func(args []string) api.BackupRequest) *cobra.Command {
	single := cmd.RunE
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		if isWholeCluster(args[1]) {
			if cmd.Flags().Changed("keep-class") {
				return usageError(cmd, errors.New("--keep-class concerns the restore of one volume"))
			}
			return callServer(cmd, args, backupTimeout, func(_ context.Context, c *call) error {
				req := request(args)
				takeOver := req.Settings != nil && req.Settings.TakeOver
				req.Settings = nil // the restore chooses them for each volume
				return restoreCluster(cmd.Context(), c, req, takeOver)
			})
		}
		return single(cmd, args)
	}
	return cmd
}

// A clusterRestoreResult is the output of the restore of a whole cluster.
type clusterRestoreResult struct {
	Backup   uint64          `json:"backup"`
	Taken    time.Time       `json:"taken"`
	Exported bool            `json:"exported"`
	Finished bool            `json:"finished"`
	Volumes  []api.BackupJob `json:"volumes,omitempty"`
	Missing  []string        `json:"missing,omitempty"` // what the restore could not bring back
}

func restoreCluster(ctx context.Context, c *call, req api.BackupRequest, takeOver bool) error {
	noted := map[string]bool{}
	r := tree.ClusterRestore{Client: c.Client, Request: req, TakeOver: takeOver, Notice: func(text string) {
		if !noted[text] {
			fmt.Fprintln(c.errOut, "notice:", quoteUnprintable(text))
		}
		noted[text] = true
	}}
	r.IgnoreSpace = ignoresSpace(c)
	if waitsForJobs(c) {
		r.Await = finishJob(c)
	}
	progress, jobs, failure := r.Run(ctx)
	if progress.Repository == 0 {
		return failure
	}
	for i := range jobs {
		jobs[i].LeftOut = nil // the cluster's configuration supplies those settings
	}
	result := clusterRestoreResult{
		Backup: progress.Backup, Taken: r.Taken(), Exported: progress.Stage >= backup.ExportsRestored, Finished: !progress.Unfinished(), Volumes: jobs,
		Missing: r.Missing(),
	}
	if failure == nil && !result.Exported {
		r.Notice("repeat the command without --no-wait to restore the settings and exports")
	}
	return errors.Join(failure, printResult(c.cmd, result, func(w io.Writer) {
		writeJobs(c, w, jobs)
		if !result.Finished || failure != nil && len(result.Missing) == 0 {
			return
		}
		detail := "its configuration was taken " + result.Taken.Format(time.RFC3339)
		if result.Taken.IsZero() {
			detail = "that backup has been pruned"
		}
		fmt.Fprintf(w, "the cluster is restored from backup %d at %s; %s\n", progress.Backup, progress.Location, detail)
	}))
}
