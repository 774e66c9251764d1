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
	"github.com/hawserfs/hawser/conf"
)

func (s *shared) check() *cobra.Command {
	var req api.CheckRequest
	stopped := false
	cmd := &cobra.Command{
		Use:   "check [CONFIG...]",
		Short: "Check the consistency of metadata and stored data",
		Long: "Check directory trees, reference counts, replica sets, extents and copies on all nodes that are up.\n" +
			"The check also compares the metadata replicas: a node that differs from the majority restarts and\n" +
			"rebuilds its replica.\n\n" +
			"With --offline, check the data directories of stopped nodes on this machine, named by their\n" +
			"configuration files. The exit status is 1 if problems are found, or if --data could not read every copy.",
	}
	client := s.admin(cmd)
	cmd.Flags().BoolVar(&req.Data, "data", false, "read every copy of the data and verify its checksums")
	cmd.Flags().BoolVar(&stopped, "offline", false, "check the data directories of stopped nodes")
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		switch {
		case !stopped && len(args) > 0:
			return fmt.Errorf("unexpected argument %s: add --offline to check stopped nodes, or select a running node with --config", args[0])
		case stopped && s.socket != "":
			return errors.New("--socket and --offline cannot be combined: choose one")
		}
		found := s.newFindings(cmd, "problem:")
		report := func(e api.CheckEvent) {
			if e.Problem != "" {
				found.add(e.Problem)
			} else {
				fmt.Fprintln(cmd.ErrOrStderr(), e.Progress)
			}
		}
		var sum api.CheckSummary
		var err error
		if stopped {
			sum, err = s.checkOffline(cmd.Context(), args, req, report)
		} else {
			var c *api.Client
			if c, err = client(); err == nil {
				sum, err = c.Check(cmd.Context(), req, report)
			}
		}
		if err != nil {
			return found.abort(err)
		}
		result := struct {
			api.CheckSummary
			*findings
		}{sum, found}
		if err := s.print(cmd.OutOrStdout(), result, func(w io.Writer) { writeSummary(w, sum) }); err != nil {
			return err
		}
		return checkOutcome(req, sum)
	}
	return s.outputFlag(cmd)
}

// checkOutcome returns the error that sets the exit status of a finished check.
func checkOutcome(req api.CheckRequest, sum api.CheckSummary) error {
	switch {
	case sum.Problems > 0:
		return fmt.Errorf("%d problems found", sum.Problems)
	case req.Data && len(sum.Skipped)+len(sum.SkippedRemotes) > 0:
		return errors.New("some data was not checked: repeat the check when its stores and remotes are available")
	}
	return nil
}

func (s *shared) checkOffline(ctx context.Context, files []string, req api.CheckRequest, report func(api.CheckEvent)) (api.CheckSummary, error) {
	if len(files) == 0 {
		files = []string{s.configFile()}
	}
	var configs []conf.Config
	for _, f := range files {
		c, err := conf.Load(f)
		if err != nil {
			return api.CheckSummary{}, err
		}
		configs = append(configs, c)
	}
	return offline.Check(ctx, configs, req, report)
}

func writeSummary(w io.Writer, s api.CheckSummary) {
	fmt.Fprintf(w, "%d volumes, %d inodes, %d blobs, %d copies checked: %d problems\n", s.Volumes, s.Inodes, s.Blobs, s.Copies, s.Problems)
	if s.Replicas > 0 {
		fmt.Fprintf(w, "%d metadata replicas compared\n", s.Replicas)
	}
	for _, what := range s.NotCompared {
		fmt.Fprintln(w, "NOT COMPARED:", what)
	}
	if s.RemoteBlobs > 0 {
		fmt.Fprintf(w, "%d blobs checked in remotes\n", s.RemoteBlobs)
	}
	for _, what := range s.SkippedRemotes {
		fmt.Fprintln(w, "NOT CHECKED:", what)
	}
	if s.Unused > 0 {
		fmt.Fprintf(w, "%d copies are unreferenced and await garbage collection\n", s.Unused)
	}
	if s.Misplaced > 0 {
		fmt.Fprintf(w, "%d copies are left over from moves and await garbage collection\n", s.Misplaced)
	}
	if len(s.Skipped) > 0 {
		fmt.Fprintf(w, "NOT CHECKED (unreachable): stores %s\n", strings.Trim(fmt.Sprint(s.Skipped), "[]"))
	}
}
