package cli

import (
	"context"
	"fmt"
	"io"
	"path"
	"time"

	"github.com/dustin/go-humanize"
	"github.com/spf13/cobra"

	"github.com/hawserfs/hawser/cmd/hawser/internal/api"
	"github.com/hawserfs/hawser/internal/wait"
)

func (s *shared) datasetSeal() *cobra.Command {
	return s.datasetChange(func(c *api.Client) datasetCall { return c.Seal }, api.DatasetSealing, api.DatasetSealed, &cobra.Command{
		Use: "seal PATH", Short: "Make a directory tree immutable, so that it reads faster",
		Long: "Make the tree at PATH immutable: every change fails with EROFS. Nodes then read it without\n" +
			"coordination, and clients get read delegations. PATH starts with the volume name.\n\n" +
			"Sealing waits for files that are open for writing. It continues in the background if you\n" +
			"interrupt the command; `hawser dataset unseal` cancels it.",
		Example: "  hawser dataset seal /main/imagenet",
	})
}

func (s *shared) datasetUnseal() *cobra.Command {
	return s.datasetChange(func(c *api.Client) datasetCall { return c.Unseal }, api.DatasetUnsealing, api.DatasetWritable, &cobra.Command{
		Use: "unseal PATH", Short: "Make a sealed tree writable again",
		Long: "Recall the delegations in the sealed tree at PATH, then make it writable. This takes a few\n" +
			"seconds, or longer if a node or client is unreachable. It continues in the background if you\n" +
			"interrupt the command.",
		Example: "  hawser dataset unseal /main/imagenet",
	})
}

func (s *shared) datasetStatus() *cobra.Command {
	cmd := &cobra.Command{
		Use: "status PATH", Short: "Show the state of a dataset and the nodes' cache hit rates", Args: cobra.ExactArgs(1),
		Example: "  hawser dataset status /main/imagenet",
	}
	client := s.admin(cmd)
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		return with(cmd.Context(), 30*time.Second, client, func(ctx context.Context, c *api.Client) error {
			d, err := c.Dataset(ctx, args[0])
			if err != nil {
				return err
			}
			if d.Caches, err = c.Caches(ctx); err != nil {
				return err
			}
			return s.print(cmd.OutOrStdout(), d, func(w io.Writer) {
				writeDataset(w, &d)
				writeCaches(w, d.Caches)
			})
		})
	}
	return s.outputFlag(cmd)
}

// A datasetCall is an admin request about the dataset at a path.
type datasetCall func(context.Context, string) (api.Dataset, error)

func (call datasetCall) run(ctx context.Context, path string) (api.Dataset, error) {
	ctx, cancel := context.WithTimeout(ctx, 30*time.Second)
	defer cancel()
	return call(ctx, path)
}

// datasetChange makes cmd call begin, show progress while the state is pending, and fail
// unless it ends as goal.
func (s *shared) datasetChange(begin func(*api.Client) datasetCall, pending, goal api.DatasetState, cmd *cobra.Command) *cobra.Command {
	client := s.admin(cmd)
	noWait := cmd.Flags().Bool("no-wait", false, "return at once; see the progress with hawser dataset status")
	cmd.Args = cobra.ExactArgs(1)
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		c, err := client()
		if err != nil {
			return err
		}
		d, err := begin(c).run(cmd.Context(), args[0])
		if err != nil {
			return err
		}
		if d.State == pending && !*noWait {
			if d, err = awaitDataset(cmd.Context(), c, d, cmd.ErrOrStderr()); err != nil {
				return fmt.Errorf("%s continues in the background (see `hawser dataset status`): %w", pending, err)
			}
		}
		switch d.State {
		case pending, goal:
			return s.print(cmd.OutOrStdout(), d, func(w io.Writer) { fmt.Fprintln(w, datasetLine(&d)) })
		case api.DatasetFailed:
			return fmt.Errorf("failed to seal %s: %s", d.Path, d.Reason)
		}
		return fmt.Errorf("another command has reversed the %s: %s is %s", pending, d.Path, d.State)
	}
	return s.outputFlag(cmd)
}

// awaitDataset writes progress to w until the state of d changes.
func awaitDataset(ctx context.Context, c *api.Client, d api.Dataset, w io.Writer) (_ api.Dataset, err error) {
	state, last := d.State, ""
	for pause := 50 * time.Millisecond; err == nil && d.State == state; pause = min(2*pause, time.Second) {
		if line := datasetLine(&d); line != last {
			fmt.Fprintln(w, line)
			last = line
		}
		if !wait.Sleep(ctx, pause) {
			return d, ctx.Err()
		}
		d, err = datasetCall(c.Dataset).run(ctx, d.Path)
	}
	return d, err
}

func datasetLine(d *api.Dataset) string {
	switch d.State {
	case api.DatasetWritable:
		return d.Path + ": writable"
	case api.DatasetFailed:
		return d.Path + ": writable; sealing failed: " + d.Reason
	}
	line := fmt.Sprintf("%s: %s", d.Path, d.State)
	if d.Root != path.Clean("/"+d.Path) {
		line += " as part of " + d.Root
	}
	line += fmt.Sprintf(" (files: %d, directories: %d, size: %s)", d.Files, d.Directories, humanize.IBytes(d.Bytes))
	if d.Reason != "" {
		line += "; " + d.Reason
	}
	separator := ": "
	for _, node := range d.Unconfirmed {
		line += separator + string(node)
		separator = ", "
	}
	return line
}
