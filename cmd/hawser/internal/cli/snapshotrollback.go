package cli

import (
	"context"
	"errors"
	"fmt"
	"io"

	"github.com/spf13/cobra"

	"github.com/hawserfs/hawser/cmd/hawser/internal/api"
	"github.com/hawserfs/hawser/internal/bytename"
)

func snapshotRollback() *cobra.Command {
	cmd := &cobra.Command{
		Use: "rollback PATH NAME", Short: "Roll a directory back to a snapshot, in place", Args: cobra.ExactArgs(2),
		Long: "Make the directory PATH equal to its state in snapshot NAME, which removes or replaces everything newer in it.\n" +
			"The command shows the changes and asks. It then takes a snapshot of the present state, with which you can undo it.\n" +
			"Stop the programs that write to PATH first. If the command is interrupted, run it again.\n" +
			"A file that a client changes meanwhile is left alone, and the command fails if it had to replace or remove it.\n" +
			"In a tree with junctions, each volume gets its own snapshot, so undo each with --junctions=false.",
		Example: "  hawser snapshot rollback /main/projects monday --dry-run\n  hawser snapshot rollback /main/projects monday",
	}
	yes := cmd.Flags().Bool("yes", false, "do not ask for confirmation")
	dryRun := cmd.Flags().Bool("dry-run", false, "only show what would change")
	junctionsFlag(cmd, alsoInner)
	return withJSON(action(cmd, noTimeout, func(ctx context.Context, c *call) error {
		in, out := cmd.InOrStdin(), c.errOut
		paths, err := c.treePaths(ctx)
		if err != nil {
			return err
		}
		if len(paths) > 1 && !namesJunctions(cmd) {
			t, err := c.openTree(ctx)
			if err == nil {
				err = t.CheckNoInnerSnapshot(ctx, c.args[1])
			}
			if err != nil {
				return err
			}
		}
		request := func(i int) api.RollbackRequest {
			return api.RollbackRequest{FilePath: api.NewFilePath(paths[i]), Snapshot: c.args[1]}
		}
		results := make([]api.Rollback, len(paths))
		for i, at := range paths {
			if results[i], err = c.PreviewRollback(ctx, request(i)); err != nil {
				return c.inJunction(at, err)
			}
		}
		writePreviews := func(w io.Writer) {
			for i, r := range results {
				writeRollbackPreview(w, request(i), r)
			}
		}
		if *dryRun {
			return c.printTree(&results[0], results, writePreviews)
		}
		// Even an empty preview needs consent, because it does not show uncommitted writes.
		writePreviews(out)
		if !*yes && !interactive(in, out) {
			return errors.New("nothing was changed: a rollback deletes data, so it needs --yes when there is no terminal to ask on")
		}
		if !*yes {
			if err := askToContinue(cmd.Context(), in, out); err != nil {
				return err
			}
		}
		for i, at := range paths {
			if results[i], err = runRollback(ctx, c, request(i)); err != nil {
				return c.inJunction(at, err)
			}
		}
		return c.printTree(&results[0], results, func(w io.Writer) {
			for i, r := range results {
				writeRollback(w, request(i), r)
			}
			if len(paths) > 1 {
				fmt.Fprintln(w, "each volume has its own undo snapshot, so undo each path with --junctions=false")
			}
		})
	}))
}

// runRollback shows a rollback's progress, and says after a failure how to go on.
func runRollback(ctx context.Context, c *call, req api.RollbackRequest) (api.Rollback, error) {
	var undo string
	result, err := c.RollBack(ctx, req, func(p api.RollbackProgress) {
		if undo == "" {
			undo = p.Undo
			fmt.Fprintf(c.errOut, "saved the present state as snapshot %s\n", undo)
		} else {
			fmt.Fprintf(c.errOut, "%d of %d steps done\n", p.Done, p.Total)
		}
	})
	if err != nil && undo != "" {
		err = fmt.Errorf("%w; the rollback is incomplete: repeat the command to finish it, or roll back to snapshot %s to undo it", err, undo)
	}
	return result, err
}

func rollbackCounts(r api.Rollback) string {
	return fmt.Sprintf("%d removed, %d replaced, %d restored, %d with attributes reset", r.Removed, r.Replaced, r.Restored, r.Reset)
}

func writeRollbackPreview(w io.Writer, req api.RollbackRequest, r api.Rollback) {
	fmt.Fprintf(w, "changes to roll %s back to snapshot %q: %s\n", bytename.Path(req.Exact()), req.Snapshot, rollbackCounts(r))
	for _, p := range r.Losses {
		fmt.Fprintln(w, "  discards", bytename.Path(p.Exact()))
	}
	if len(r.Losses) > 0 && r.Removed+r.Replaced > uint64(len(r.Losses)) {
		fmt.Fprintln(w, "  `hawser snapshot diff` lists all changes")
	}
	if r.Writing > 0 {
		fmt.Fprintf(w, "warning: files that are open for writing: %d; stop the programs that use them first\n", r.Writing)
	}
}

func writeRollback(w io.Writer, req api.RollbackRequest, r api.Rollback) {
	dir := bytename.Path(req.Exact()).String()
	if r.Undo == "" {
		fmt.Fprintf(w, "%s already equals snapshot %q\n", dir, req.Snapshot)
		return
	}
	fmt.Fprintf(w, "rolled %s back to snapshot %q: %s\n", dir, req.Snapshot, rollbackCounts(r))
	fmt.Fprintf(w, "to undo this, roll back to snapshot %s; it holds the discarded data until you delete it\n", r.Undo)
}
