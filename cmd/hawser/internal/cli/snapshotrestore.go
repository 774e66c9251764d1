package cli

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"strconv"

	"github.com/spf13/cobra"

	"github.com/hawserfs/hawser/cmd/hawser/internal/api"
	"github.com/hawserfs/hawser/cmd/hawser/internal/cli/tree"
	"github.com/hawserfs/hawser/cmd/hawser/internal/observe/listing"
)

func snapshotRestore() *cobra.Command {
	cmd := &cobra.Command{
		Use: "restore PATH NAME", Short: "Restore a file or tree from a snapshot", Args: cobra.ExactArgs(2),
		Long: "Restore PATH from snapshot NAME. The destination must not exist, and appears when it is complete.\n" +
			"The restore continues in the background if you interrupt the command.",
		Example: "  hawser snapshot restore /main/projects monday\n  hawser snapshot restore /main monday --to /main/restored",
	}
	to := cmd.Flags().String("to", "", "new `path` in the same volume (default: PATH)")
	noWait := cmd.Flags().Bool("no-wait", false, "do not wait for the restore to finish")
	junctionsFlag(cmd, "refuse a tree that contains a junction, because the copy has an empty directory there")
	return withJSON(action(cmd, shortTimeout, func(ctx context.Context, c *call) error {
		paths, err := c.treePaths(ctx)
		if err != nil {
			return err
		}
		if len(paths) > 1 {
			return tree.RefuseOmission(paths[1])
		}
		source := c.args[0]
		r, err := c.BeginRestore(ctx, api.RestoreRequest{Snapshot: c.args[1], Source: api.NewFilePath(source), Destination: api.NewFilePath(cmp.Or(*to, source))})
		if err != nil {
			return err
		}
		pending := func() bool { return r.State == api.RestoreRunning && !*noWait }
		refresh := func(ctx context.Context) error { return refreshRestore(ctx, c.Client, &r) }
		if err := c.await(pending, func() { writeRestore(c.errOut, r) }, refresh); err != nil {
			return fmt.Errorf("stopped waiting for restore %d without cancelling it (see `hawser snapshot list`): %w", r.ID, err)
		}
		err = printResult(cmd, r, func(w io.Writer) { writeRestore(w, r) })
		if r.State == api.RestoreFailed || r.State == api.RestoreCancelled {
			return fmt.Errorf("the restore did not complete: %s", cmp.Or(r.Reason, string(r.State)))
		}
		return err
	}))
}

func refreshRestore(ctx context.Context, c *api.Client, r *api.Restore) error {
	list, err := c.Snapshots(ctx, r.Volume)
	if err != nil {
		return err
	}
	for _, v := range list {
		for _, x := range v.Restores {
			if x.ID == r.ID {
				*r = x
				return nil
			}
		}
	}
	return errors.New("it has ended, and newer restores have replaced its result: check the destination")
}

func snapshotCancel() *cobra.Command {
	return report(&cobra.Command{
		Use: "cancel VOLUME ID", Short: "Stop a restore; its partial copy stays", Args: cobra.ExactArgs(2),
		Example: "  hawser snapshot cancel /main 1042",
	}, shortTimeout, func(ctx context.Context, c *call) (api.Restore, error) {
		id, err := strconv.ParseUint(c.args[1], 10, 64)
		if err != nil {
			return api.Restore{}, fmt.Errorf("%q is not a restore id: see `hawser snapshot list`", c.args[1])
		}
		// A RestoreRef cannot carry the path of a junction that is not UTF-8.
		return c.CancelRestore(ctx, api.RestoreRef{Volume: withoutJunctions(ctx, c.Client, c.args[0]), ID: id})
	}, writeRestore)
}

func writeRestore(w io.Writer, r api.Restore) { writeLines(w, listing.Restore(r)) }
