package cli

import (
	"context"
	"errors"
	"fmt"
	"io"
	"path"
	"strings"
	"sync"

	"github.com/dustin/go-humanize"
	"github.com/spf13/cobra"

	"github.com/hawserfs/hawser/cmd/hawser/internal/api"
	"github.com/hawserfs/hawser/cmd/hawser/internal/cli/tree"
	"github.com/hawserfs/hawser/internal/bytename"
)

func datasetSeal() *cobra.Command {
	cmd := &cobra.Command{
		Use: "seal PATH", Short: "Make a directory tree immutable, so that it reads faster",
		Long: "Make the tree at PATH immutable: every change fails with EROFS. Nodes then read it without\n" +
			"coordination, and clients get read delegations. PATH starts with the volume name.\n\n" +
			"Sealing waits for files that are open for writing. It continues in the background if you\n" +
			"interrupt the command; `hawser dataset unseal` cancels it.",
		Example: "  hawser dataset seal /main/imagenet",
	}
	return datasetChange(cmd, api.DatasetSealing, api.DatasetSealed, func(ctx context.Context, c *call, path string) (api.Dataset, error) {
		return c.Seal(ctx, path)
	})
}

func datasetUnseal() *cobra.Command {
	cmd := &cobra.Command{
		Use: "unseal PATH", Short: "Make a sealed tree writable again",
		Long: "Recall the delegations in the sealed tree at PATH, then make it writable. This takes a few\n" +
			"seconds, or longer if a node or client is unreachable. It continues in the background if you\n" +
			"interrupt the command.\n\nLifecycle rules then apply to the entries that they skipped because of the seal.\n" + graceHelp,
		Example: "  hawser dataset unseal /main/imagenet",
	}
	var consent liftConsent
	var reported sync.Once
	datasetChange(cmd, api.DatasetUnsealing, api.DatasetWritable, func(ctx context.Context, c *call, path string) (api.Dataset, error) {
		d, err := c.Unseal(ctx, api.UnsealRequest{Path: path, Confirmed: consent.confirmed})
		if err == nil {
			reported.Do(func() { _ = consent.report(c, nil) }) // it returns its argument
		}
		return d, err
	})
	return consent.ask(cmd, func(ctx context.Context, c *call) ([]api.Exposure, error) {
		return c.inTree(ctx, includesJunctions(cmd), func(ctx context.Context, path string) []api.Exposure {
			exposures, _ := c.PreviewUnseal(ctx, path) // the server grants the grace period even if this fails
			return exposures
		}), nil
	})
}

func datasetStatus() *cobra.Command {
	cmd := &cobra.Command{
		Use: "status PATH", Short: "Show the state of a dataset and the nodes' cache hit rates", Args: cobra.ExactArgs(1),
		Example: "  hawser dataset status /main/imagenet",
	}
	report(cmd, shortTimeout, func(ctx context.Context, c *call) (api.Dataset, error) {
		d, err := c.Dataset(ctx, c.args[0])
		if err == nil {
			d.Caches, err = c.Caches(ctx)
		}
		return d, err
	}, func(w io.Writer, d api.Dataset) {
		writeDataset(w, d)
		writeCaches(w, d.Caches)
	})
	return reportTree(cmd, alsoInner, spansJunctions, func(ctx context.Context, c *call, t *tree.Tree) ([]tree.Result[api.Dataset], error) {
		return t.Each(ctx, func(ctx context.Context, v api.TreeVolume) (api.Dataset, error) {
			return c.Dataset(ctx, tree.Address(v))
		})
	}, writeDatasetAt)
}

// datasetChange makes cmd call begin, show progress while the state is pending, and fail
// unless it ends as goal.
func datasetChange(cmd *cobra.Command, pending, goal api.DatasetState, begin func(ctx context.Context, c *call, path string) (api.Dataset, error)) *cobra.Command {
	noWait := cmd.Flags().Bool("no-wait", false, "return at once; see the progress with hawser dataset status")
	cmd.Args = cobra.ExactArgs(1)
	finish := func(c *call, d api.Dataset) (api.Dataset, error) {
		if d.State == pending && !*noWait {
			if err := awaitDataset(c, &d); err != nil {
				return d, fmt.Errorf("%s continues in the background (see `hawser dataset status`): %w", pending, err)
			}
		}
		switch d.State {
		case pending, goal:
			return d, nil
		case api.DatasetFailed:
			return d, fmt.Errorf("failed to seal %s: %s", bytename.Path(d.Exact()), d.Reason)
		}
		return d, fmt.Errorf("another command has reversed the %s: %s is %s", pending, bytename.Path(d.Exact()), d.State)
	}
	report(cmd, shortTimeout, func(ctx context.Context, c *call) (api.Dataset, error) {
		d, err := begin(ctx, c, c.args[0])
		if err != nil {
			return d, err
		}
		return finish(c, d)
	}, func(w io.Writer, d api.Dataset) { fmt.Fprintln(w, datasetLine(d)) })
	return reportTree(cmd, alsoInner, spansJunctions, func(ctx context.Context, c *call, t *tree.Tree) ([]tree.Result[api.Dataset], error) {
		begun, _ := t.Each(ctx, func(ctx context.Context, v api.TreeVolume) (api.Dataset, error) {
			return begin(ctx, c, tree.Address(v))
		})
		results, err := t.InTurn(func(i int, _ api.TreeVolume) (api.Dataset, error) {
			if begun[i].Result == nil {
				return api.Dataset{}, errors.New(begun[i].Error)
			}
			return finish(c, *begun[i].Result)
		})
		if err != nil {
			return results, err
		}
		return results, t.CheckUnchanged(ctx) // a sealed tree gets no more junctions
	}, writeDatasetAt)
}

// writeDatasetAt describes one volume's part of a tree.
func writeDatasetAt(w io.Writer, at string, d api.Dataset) {
	isRoot := d.Root == path.Clean("/"+d.Path)
	d.FilePath = api.NewFilePath(at)
	if isRoot {
		d.Root = d.Path
	}
	fmt.Fprintln(w, datasetLine(d))
}

// awaitDataset shows progress until the state of d changes.
func awaitDataset(c *call, d *api.Dataset) (err error) {
	state, progress, ctx := d.State, progressLog{w: c.errOut}, c.cmd.Context()
	for poll := newJobPoll(); err == nil && d.State == state; {
		if !poll.pause(ctx, func() { progress.show(datasetLine(*d)) }) {
			return ctx.Err()
		}
		err = c.bounded(refreshDataset(c, d))
	}
	return err
}

// refreshDataset returns a function that updates d.
func refreshDataset(c *call, d *api.Dataset) func(context.Context) error {
	return func(ctx context.Context) (err error) {
		*d, err = c.Dataset(ctx, d.Exact())
		return err
	}
}

func datasetLine(d api.Dataset) string {
	switch d.State {
	case api.DatasetWritable:
		return fmt.Sprintf("%s: writable", bytename.Path(d.Exact()))
	case api.DatasetFailed:
		return fmt.Sprintf("%s: writable; sealing failed: %s", bytename.Path(d.Exact()), oneLine(d.Reason))
	}
	var line strings.Builder
	line.WriteString(fmt.Sprintf("%s: %s", bytename.Path(d.Exact()), d.State))
	if d.Root != path.Clean("/"+d.Path) {
		line.WriteString(" as part of " + bytename.Path(d.Root).String())
	}
	if d.User != nil {
		line.WriteString(fmt.Sprintf(" by user %d", *d.User))
	}
	line.WriteString(fmt.Sprintf(" (files: %d, directories: %d, size: %s)", d.Files, d.Directories, humanize.IBytes(d.Bytes)))
	if d.Reason != "" {
		line.WriteString("; " + oneLine(d.Reason))
	}
	separator := ": "
	for _, node := range d.Unconfirmed {
		line.WriteString(separator + string(node))
		separator = ", "
	}
	return line.String()
}
