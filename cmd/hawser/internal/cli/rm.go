package cli

import (
	"context"
	"fmt"
	"io"
	"path"
	"slices"
	"strings"
	"time"

	"github.com/dustin/go-humanize"
	"github.com/spf13/cobra"

	"github.com/hawserfs/hawser/cmd/hawser/internal/api"
	"github.com/hawserfs/hawser/internal/bytename"
)

func rmCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use: "rm PATH", Short: "Remove a file or a whole tree at once, and free it in the background", Args: cobra.ExactArgs(1),
		Long: "Take PATH and everything below it out of the namespace in one step. `hawser rm undo` can restore\n" +
			"it until volumes.keep_removed has passed. Until it is freed, it takes space and counts against quotas.\n\n" +
			"The command ends the seals that users have made within the tree. It refuses a tree that has any other seal,\n" +
			"or that contains the root of an export, a junction or the destination of a running job. It also refuses a\n" +
			"part of a sealed dataset.\n\n" +
			"Snapshots keep the tree's space for longer, and backups include it until it is freed. A client can still write\n" +
			"to a file that it has open or opens by a cached name. Those writes survive only if you undo the removal.",
		Example: "  hawser rm /scratch/run1\n  hawser rm /scratch/run2 --now\n  hawser rm list\n  hawser rm undo /scratch/run1",
	}
	cmd.AddCommand(rmList(), rmUndo(), rmFree())
	var req api.RemoveTreeRequest
	cmd.Flags().BoolVar(&req.Now, "now", false, "begin to free it at once, so that the removal cannot be undone")
	cmd.Flags().BoolVar(&req.MissingOK, "missing-ok", false, "succeed if PATH does not exist")
	keep := cmd.Flags().Duration("keep-for", 0, "how long the removal can be undone (default: volumes.keep_removed)")
	cmd.MarkFlagsMutuallyExclusive("now", "keep-for")
	report(cmd, removalTimeout, func(ctx context.Context, c *call) (api.Removal, error) {
		if !strings.HasPrefix(c.args[0], "/") { // it may be a mistyped subcommand, or relative to a mount
			return api.Removal{}, fmt.Errorf("%q is neither a subcommand nor a path that starts with a volume, such as /main/data: see `hawser rm --help`", c.args[0])
		}
		if hasDots(c.args[0]) {
			return api.Removal{}, fmt.Errorf("refusing to remove %q: give the path without dots as names", c.args[0])
		}
		req.FilePath, req.Keep = api.NewFilePath(c.args[0]), ifChanged(cmd, "keep-for", *keep)
		return c.RemoveTree(ctx, req)
	}, func(w io.Writer, r api.Removal) {
		if r.EndedSeals > 0 {
			fmt.Fprintln(w, "seals of users that were ended:", r.EndedSeals)
		}
		switch name := bytename.Path(r.Path).String(); {
		case r.ID == "":
			fmt.Fprintln(w, name, "does not exist")
		case r.Freeing:
			fmt.Fprintf(w, "removed %s; it is being freed in the background\n", name)
		default:
			fmt.Fprintf(w, "removed %s; `hawser rm undo` can restore it until %s\n", name, r.Due.Local().Format(time.DateTime))
		}
	})
	return askBeforeLoss(cmd, new(bool), func(ctx context.Context, c *call) []string {
		if req.Now || cmd.Flags().Changed("keep-for") && *keep == 0 {
			return lossOfUndo(ctx, c)
		}
		return nil
	})
}

func hasDots(name string) bool {
	return slices.Contains(strings.Split(name, "/"), "..") || path.Base(name) == "."
}

func mvCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use: "mv PATH NEWPATH", Short: "Move a file or a whole tree at once, also between quota trees", Args: cobra.ExactArgs(2),
		Long: "Give PATH a new path in the same volume, in one step that copies and replaces nothing. If NEWPATH ends with\n" +
			"a slash, PATH moves into that directory and keeps its name. Quotas follow in the background.",
		Example: "  hawser mv /main/home/ana /main/left/\n  hawser mv /main/projects/a/results /main/projects/b/results-of-a",
	}
	return withSocket(action(cmd, shortTimeout, func(ctx context.Context, c *call) error {
		for _, name := range c.args {
			if !strings.HasPrefix(name, "/") || hasDots(name) {
				return fmt.Errorf("%q is not a path that starts with a volume and has no dots as names, such as /main/data", name)
			}
		}
		from, to := c.args[0], c.args[1]
		if strings.HasSuffix(to, "/") {
			to += path.Base(from)
		}
		err := c.MoveTree(ctx, api.MoveTreeRequest{FilePath: api.NewFilePath(from), To: api.NewFilePath(to)})
		return c.announce(err, "moved %s to %s", bytename.Path(from), bytename.Path(to))
	}))
}

func lossOfUndo(_ context.Context, c *call) []string {
	return []string{fmt.Sprintf("the removal of %s cannot be undone", bytename.Path(c.args[0]))}
}

func rmList() *cobra.Command {
	cmd := &cobra.Command{
		Use: "list [PATH]", Short: "List the removed trees that are not freed yet, and the removed files in use", Args: cobra.MaximumNArgs(1),
		Long: "A file that a client has removed while using it appears under its hidden name, .nfsXXXX.\n" +
			"If its directory is gone, it appears in the nearest one above.",
		Example: "  hawser rm list\n  hawser rm list /scratch",
	}
	return report(cmd, shortTimeout, func(ctx context.Context, c *call) ([]api.Removal, error) {
		return c.Removals(ctx, c.optionalArg(0))
	}, asList("no removed trees", func(t io.Writer, list []api.Removal) {
		fmt.Fprintln(t, "PATH\tID\tREMOVED\tFILES\tSIZE\tSTATE")
		for _, r := range list {
			state := "can be undone until " + r.Due.Local().Format(time.DateTime)
			if r.Freeing {
				state = fmt.Sprintf("freeing: %d files, %s so far", r.FreedFiles, humanize.IBytes(r.FreedBytes))
			}
			if r.Automatic {
				state = "automatic deletions; " + state
			}
			if r.InUse != nil {
				state = fmt.Sprintf("in use by user %d on %q, removed %s", r.InUse.UID, r.InUse.Machine, humanize.Time(r.Removed))
			}
			size := "-\t-"
			if r.Size != nil {
				size = fmt.Sprintf("%d\t%s", r.Size.Files, humanize.IBytes(r.Size.Bytes))
			}
			fmt.Fprintf(t, "%s\t%s\t%s\t%s\t%s\n", bytename.Path(r.Path), r.ID, r.Removed.Local().Format(time.DateTime), size, state)
		}
	}))
}

// removalTimeout is long, because unsealing can wait for the lease of a client, and automatic deletions are restored a few at a time.
const removalTimeout = 10 * time.Minute

const removalIDHelp = "the `id` from hawser rm list, if PATH was removed several times"

func rmUndo() *cobra.Command {
	cmd := &cobra.Command{
		Use: "undo PATH", Short: "Restore a removed tree; it replaces nothing", Args: cobra.ExactArgs(1),
		Long: "Restore a tree that `hawser rm` has removed, or what a migration or a lifecycle rule has deleted at and below PATH.\n" +
			"The latter takes many steps, so repeat the command if it is interrupted.\n" +
			"If an entry cannot go back, the command restores the others, names it and exits 1. An undo may exceed a quota.",
		Example: "  hawser rm undo /scratch/run1\n  hawser rm undo /scratch/run1 --to /scratch/run1-old",
	}
	id := cmd.Flags().String("id", "", removalIDHelp+" (default: the latest)")
	to := cmd.Flags().String("to", "", "restore it at this new `path` in the same volume")
	return report(cmd, removalTimeout, func(ctx context.Context, c *call) (api.Removal, error) {
		return c.UndoRemoval(ctx, api.RemovalRequest{FilePath: api.NewFilePath(c.args[0]), ID: *id, To: ifChanged(cmd, "to", api.NewFilePath(*to))})
	}, func(w io.Writer, r api.Removal) {
		if r.Automatic {
			fmt.Fprintf(w, "restored %d entries at %s\n", r.Restored, bytename.Path(r.Path))
		} else {
			fmt.Fprintln(w, "restored", bytename.Path(r.Path))
		}
	})
}

func rmFree() *cobra.Command {
	cmd := &cobra.Command{
		Use: "free PATH", Short: "Free a removed tree now, so that its removal can no longer be undone", Args: cobra.ExactArgs(1),
		Long:    "PATH can also be a hidden name from `hawser rm list`. A program that still uses that file can then get ESTALE.",
		Example: "  hawser rm free /scratch/run1",
	}
	id := cmd.Flags().String("id", "", removalIDHelp)
	report(cmd, shortTimeout, func(ctx context.Context, c *call) (api.Removal, error) {
		return c.FreeRemoval(ctx, api.RemovalRequest{FilePath: api.NewFilePath(c.args[0]), ID: *id})
	}, func(w io.Writer, r api.Removal) {
		fmt.Fprintln(w, bytename.Path(r.Path), "is being freed in the background")
	})
	return askBeforeLoss(cmd, new(bool), lossOfUndo)
}
