package cli

import (
	"context"
	"errors"
	"fmt"
	"io"
	"strings"

	"github.com/spf13/cobra"

	"github.com/hawserfs/hawser/cmd/hawser/internal/api"
	"github.com/hawserfs/hawser/cmd/hawser/internal/cli/offline"
)

func checkCommand() *cobra.Command {
	var req api.CheckRequest
	stopped := false
	cmd := &cobra.Command{
		Use:   "check [CONFIG...]",
		Short: "Check the consistency of metadata and stored data",
		Long: "Check directory trees, reference counts, replica sets, extents and copies on all nodes that are up.\n" +
			"The check also compares the metadata replicas: a node that differs from the majority restarts and\n" +
			"rebuilds its replica.\n\n" +
			"With --lost, only list the files that have lost data, also in snapshots and in the trash. A file is\n" +
			"listed as unavailable if a failed or absent disk may still have its data.\n\n" +
			"With --offline, check the data directories of stopped nodes on this machine, named by their\n" +
			"configuration files. The exit status is 1 if problems are found, or if --data could not read every copy.",
	}
	cmd.Flags().BoolVar(&req.Data, "data", false, "read every copy of the data and verify its checksums")
	cmd.Flags().BoolVar(&req.Lost, "lost", false, "only list the files that have lost data")
	cmd.Flags().BoolVar(&stopped, "offline", false, "check the data directories of stopped nodes")
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		switch {
		case req.Lost && req.Data:
			return errors.New("--lost and --data cannot be combined: choose one")
		case !stopped && len(args) > 0:
			return fmt.Errorf("unexpected argument %s: add --offline to check stopped nodes, or select a running node with --config", args[0])
		case stopped && flagText(cmd, "server") != "":
			return refuseServer(cmd)
		case stopped && flagText(cmd, "socket") != "":
			return errors.New("--socket and --offline cannot be combined: choose one")
		}
		found := newFindings(cmd, "problem:")
		show := func(e api.CheckEvent) { found.event(e.Problem, e.Progress) }
		check := checkOnline
		if stopped {
			check = checkOffline
		}
		sum, err := check(cmd, args, req, show)
		if err != nil {
			return found.abort(err)
		}
		result := struct {
			api.CheckSummary
			*findings
		}{sum, found}
		write := writeSummary
		if req.Lost {
			write = writeNoLoss
		}
		if err := printResult(cmd, result, func(w io.Writer) { write(w, sum) }); err != nil {
			return err
		}
		return checkOutcome(req, sum)
	}
	return withJSON(withSocket(cmd))
}

// checkOutcome returns the error that sets the exit status of a finished check.
func checkOutcome(req api.CheckRequest, sum api.CheckSummary) error {
	switch {
	case req.Lost && sum.LostFiles > 0:
		return fmt.Errorf("%d files have lost or unavailable data: bring back their disks, or restore or delete the files", sum.LostFiles)
	case sum.LostFiles > 0:
		return fmt.Errorf("%d problems found: `hawser check --lost` lists only the %d files with lost or unavailable data", sum.Problems, sum.LostFiles)
	case sum.Problems > 0:
		return fmt.Errorf("%d problems found", sum.Problems)
	case req.Data && len(sum.Skipped)+len(sum.SkippedRemotes) > 0:
		return errors.New("some data was not checked: " + whenToRepeat(sum))
	}
	return nil
}

// whenToRepeat advises on a check that has skipped stores or remotes. A store that was removed never returns.
func whenToRepeat(sum api.CheckSummary) string {
	advice := "repeat the check when its disks and remotes are available"
	if len(sum.Skipped) > 0 {
		advice += "; for a disk that is removed or lost, repeat it when `hawser repair status` shows that repair has finished"
	}
	return advice
}

func writeNoLoss(w io.Writer, s api.CheckSummary) {
	if s.Problems == 0 {
		fmt.Fprintln(w, "No file is known to have lost data.")
	}
}

func writeSummary(w io.Writer, s api.CheckSummary) {
	fmt.Fprintf(w, "%d volumes, %d inodes, %d blobs, %d copies checked: %d problems\n", s.Volumes, s.Inodes, s.Blobs, s.Copies, s.Problems)
	if s.Replicas > 0 {
		fmt.Fprintf(w, "%d metadata replicas compared\n", s.Replicas)
	}
	writeEach(w, "NOT COMPARED:", s.NotCompared)
	if s.RemoteBlobs > 0 {
		fmt.Fprintf(w, "%d blobs checked in remotes\n", s.RemoteBlobs)
	}
	writeEach(w, "NOT CHECKED:", s.SkippedRemotes)
	if s.Unused > 0 {
		fmt.Fprintf(w, "%d copies are unreferenced and await garbage collection\n", s.Unused)
	}
	if s.Misplaced > 0 {
		fmt.Fprintf(w, "%d copies are left over from moves and await garbage collection\n", s.Misplaced)
	}
	if len(s.Skipped) > 0 {
		fmt.Fprintf(w, "NOT CHECKED (unreachable): disks %s\n", strings.Trim(fmt.Sprint(s.Skipped), "[]"))
	}
}

func checkOnline(cmd *cobra.Command, args []string, req api.CheckRequest, show func(api.CheckEvent)) (sum api.CheckSummary, err error) {
	err = callServer(cmd, args, noTimeout, func(ctx context.Context, c *call) error {
		sum, err = c.Check(ctx, req, show)
		return err
	})
	return sum, err
}

func checkOffline(cmd *cobra.Command, files []string, req api.CheckRequest, show func(api.CheckEvent)) (api.CheckSummary, error) {
	configs, err := configOf(cmd).loadAll(files)
	if err != nil {
		return api.CheckSummary{}, err
	}
	return offline.Check(cmd.Context(), configs, req, show)
}
