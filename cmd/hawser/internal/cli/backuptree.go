package cli

import (
	"context"
	"errors"
	"fmt"
	"io"

	"github.com/spf13/cobra"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cmd/hawser/internal/api"
	"github.com/hawserfs/hawser/cmd/hawser/internal/cli/tree"
	"github.com/hawserfs/hawser/cmd/hawser/internal/jobs/backup"
	"github.com/hawserfs/hawser/cmd/hawser/internal/observe/listing"
)

const alsoInnerBackups = "include the backups of the volumes in junctions"

// hasInnerBackups is the treeCheck of a command whose first argument is a destination.
func hasInnerBackups(ctx context.Context, c *call) (bool, error) {
	if namesJunctions(c.cmd) {
		return true, nil
	}
	locations, err := c.InnerBackups(ctx, c.args[0])
	if errors.Is(err, cluster.ENOENT) { // prune may find an unfinished backup there
		return false, nil
	}
	return len(locations) > 0, err
}

// withInnerBackups is withJunctions for a command whose first argument is a destination.
func withInnerBackups(cmd *cobra.Command, run func(context.Context, *call) error) *cobra.Command {
	return withJunctions(cmd, alsoInnerBackups, backupTimeout, hasInnerBackups, run)
}

// printJobs prints the jobs of a tree, and returns failure, which describes those that have failed.
func printJobs(c *call, jobs []api.BackupJob, failure error) error {
	if len(jobs) == 0 {
		return failure
	}
	return errors.Join(failure, c.printTree(&jobs[0], jobs, func(w io.Writer) { writeJobs(c, w, jobs) }))
}

func writeJobs(c *call, w io.Writer, jobs []api.BackupJob) {
	for i, j := range jobs {
		if i > 0 && j.Options.Follow {
			fmt.Fprintf(w, "notice: the backup omits volume %s, which is a standby of %s\n", j.Volume, j.Location)
		} else if !waitsForJobs(c) || backupFailure(j) == nil {
			fmt.Fprintln(w, listing.BackupJob(j))
		}
		writeLines(w, listing.LeftOut(j)...)
	}
}

func waitsForJobs(c *call) bool { return flagText(c.cmd, "no-wait") != "true" }

func ignoresSpace(c *call) bool { return flagText(c.cmd, "ignore-space") == "true" }

// finishJob returns the tree.AwaitFunc of a command.
func finishJob(c *call) tree.AwaitFunc {
	return func(j *api.BackupJob) error {
		if err := awaitBackupJob(c, j); err != nil {
			return err
		}
		return backupFailure(*j)
	}
}

func restoreTree(ctx context.Context, c *call, req api.BackupRequest) error {
	r := tree.Restore{Client: &c.Endpoints, Request: req, Notice: func(text string) { fmt.Fprintln(c.errOut, "notice:", text) }}
	r.IgnoreSpace = ignoresSpace(c)
	if waitsForJobs(c) {
		r.Await = finishJob(c)
	}
	jobs, err := r.Run(ctx)
	switch {
	case len(jobs) > 1 && r.Await == nil:
		r.Notice("repeat the command without --no-wait to add the junctions")
	case len(jobs) > 1 && err == nil:
		r.Notice("the junctions are in place; each volume has the state of its own backup's time")
	}
	return printJobs(c, jobs, err)
}

// maintainTree starts a verify or prune job for each destination of a tree, and then waits for them.
func maintainTree(ctx context.Context, c *call, o backup.Options, start func(context.Context, api.BackupRequest) (api.BackupJob, error)) error {
	var jobs []api.BackupJob
	failure := tree.EachDestination(ctx, &c.Endpoints, c.args[0], func(location string) error {
		return c.bounded(func(ctx context.Context) error {
			j, err := start(ctx, api.BackupRequest{Location: location, Options: o})
			o.Backup = 0 // each volume numbers its own backups, so all of an inner one's are verified
			if err == nil {
				jobs = append(jobs, j)
			}
			return err
		})
	})
	for i := 0; i < len(jobs) && waitsForJobs(c) && ctx.Err() == nil; i++ {
		failure = errors.Join(failure, finishJob(c)(&jobs[i]))
	}
	return printJobs(c, jobs, failure)
}

// A destinationResult is the result for one volume's destination.
type destinationResult[T any] struct {
	Location string `json:"location"`
	Result   T      `json:"result"`
}

// reportDestinations prints a result for each destination of a tree.
func (c *call) reportDestinations[T any](ctx context.Context, fetch func(ctx context.Context, location string) (T, error), text func(io.Writer, T)) error {
	results := []destinationResult[T]{}
	failure := tree.EachDestination(ctx, &c.Endpoints, c.args[0], func(location string) error {
		return c.bounded(func(ctx context.Context) error {
			result, err := fetch(ctx, location)
			if err == nil {
				results = append(results, destinationResult[T]{location, result})
			}
			return err
		})
	})
	var top *T
	if len(results) > 0 {
		top = &results[0].Result
	}
	return errors.Join(failure, c.printTree(top, results, func(w io.Writer) {
		for _, r := range results {
			fmt.Fprintf(w, "%s:\n", r.Location)
			text(w, r.Result)
		}
	}))
}
