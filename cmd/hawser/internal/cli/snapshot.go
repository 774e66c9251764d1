package cli

import (
	"context"
	"errors"
	"fmt"
	"io"
	"time"

	"github.com/dustin/go-humanize"
	"github.com/spf13/cobra"

	"github.com/hawserfs/hawser/cmd/hawser/internal/api"
	"github.com/hawserfs/hawser/cmd/hawser/internal/cli/tree"
	"github.com/hawserfs/hawser/cmd/hawser/internal/observe/listing"
	"github.com/hawserfs/hawser/internal/bytename"
	"github.com/hawserfs/hawser/internal/period"
)

func snapshotCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use: "snapshot", Short: "Take snapshots of volumes and restore files from them",
		Example: "  hawser snapshot create /main monday\n  hawser snapshot restore /main/projects monday",
	}
	cmd.AddCommand(snapshotCreate(), snapshotList(), snapshotDelete(), snapshotDiff(), snapshotRestore(), snapshotRollback(), snapshotCancel(), snapshotSchedule())
	return cmd
}

func snapshotCreate() *cobra.Command {
	cmd := report(&cobra.Command{
		Use: "create VOLUME NAME", Short: "Take a snapshot of a volume", Args: cobra.ExactArgs(2),
		Long:    "Take a snapshot of a volume, and of those in its junctions. It contains every write that was acknowledged.\nClients read it at .snapshot/NAME in any directory.",
		Example: "  hawser snapshot create /main monday",
	}, shortTimeout, func(ctx context.Context, c *call) (api.Snapshot, error) {
		return c.CreateSnapshot(ctx, api.SnapshotRequest{VolumePath: api.NewVolumePath(c.args[0]), Name: c.args[1]})
	}, func(w io.Writer, x api.Snapshot) { fmt.Fprintf(w, "created snapshot %q\n", x.Name) })
	return reportTree(cmd, alsoInner+"; each has its own snapshot, and they are not atomic", spansJunctions, snapshotTree, func(w io.Writer, path string, x tree.SnapshotChange) {
		if x.Unchanged {
			fmt.Fprintf(w, "%s: kept the existing snapshot %q, taken %s\n", path, x.Name, x.Created.Format(time.RFC3339))
		} else {
			fmt.Fprintf(w, "%s: created snapshot %q\n", path, x.Name)
		}
	})
}

func snapshotTree(ctx context.Context, c *call, t *tree.Tree) ([]tree.Result[tree.SnapshotChange], error) {
	if !namesJunctions(c.cmd) {
		if err := t.CheckNameIsFree(ctx, c.args[1]); err != nil {
			return nil, err
		}
	}
	results, err := t.CreateSnapshot(ctx, c.args[1])
	if len(results) > 1 && (err == nil || errors.Is(err, tree.ErrIncomplete)) {
		fmt.Fprintln(c.errOut, "notice: the snapshot is not atomic across volumes: each has the state of its own moment")
	}
	return results, err
}

func snapshotDelete() *cobra.Command {
	cmd := report(&cobra.Command{
		Use: "delete VOLUME NAME", Short: "Delete a snapshot permanently", Args: cobra.ExactArgs(2),
		Example: "  hawser snapshot delete /main monday",
	}, shortTimeout, func(ctx context.Context, c *call) (api.Snapshot, error) {
		return c.DeleteSnapshot(ctx, api.SnapshotRequest{VolumePath: api.NewVolumePath(c.args[0]), Name: c.args[1]})
	}, func(w io.Writer, x api.Snapshot) {
		fmt.Fprintf(w, "deleted snapshot %q; its space is freed in the background (see `hawser snapshot list`)\n", x.Name)
	})
	reportTree(cmd, alsoInner, spansJunctions, func(ctx context.Context, c *call, t *tree.Tree) ([]tree.Result[tree.SnapshotChange], error) {
		if !namesJunctions(cmd) {
			if err := t.CheckNoInnerSnapshot(ctx, c.args[1]); err != nil {
				return nil, err
			}
		}
		return t.DeleteSnapshot(ctx, c.args[1])
	}, func(w io.Writer, path string, x tree.SnapshotChange) {
		if x.Unchanged {
			fmt.Fprintf(w, "%s: has no snapshot %q\n", path, x.Name)
		} else {
			fmt.Fprintf(w, "%s: deleted snapshot %q\n", path, x.Name)
		}
	})
	return askOnTerminal(cmd, func(_ context.Context, c *call) []string {
		where := c.args[0]
		if namesJunctions(cmd) {
			where += " and of the volumes in its junctions"
		}
		return []string{fmt.Sprintf("the deletion of snapshot %q of %s cannot be undone", c.args[1], where)}
	})
}

func snapshotList() *cobra.Command {
	cmd := report(&cobra.Command{
		Use: "list [VOLUME]", Short: "List snapshots, the space they hold, and incomplete restores", Args: cobra.MaximumNArgs(1),
		Example: "  hawser snapshot list /main",
	}, shortTimeout, func(ctx context.Context, c *call) (all []api.VolumeSnapshots, _ error) {
		paths, err := c.treePaths(ctx)
		if err != nil {
			return nil, err
		}
		all = []api.VolumeSnapshots{}
		for _, at := range paths {
			list, err := c.Snapshots(ctx, at)
			if err != nil {
				return nil, err
			}
			all = append(all, list...)
		}
		return all, nil
	}, func(w io.Writer, list []api.VolumeSnapshots) {
		for _, v := range list {
			writeVolumeSnapshots(w, &v)
		}
	})
	return reportTree(cmd, alsoInner, onRequest, func(ctx context.Context, _ *call, t *tree.Tree) ([]tree.Result[api.VolumeSnapshots], error) {
		return t.Snapshots(ctx)
	}, func(w io.Writer, _ string, v api.VolumeSnapshots) { writeVolumeSnapshots(w, &v) })
}

func writeVolumeSnapshots(w io.Writer, v *api.VolumeSnapshots) {
	writeSnapshots(w, v)
	if v.Schedule != (api.SnapshotSchedule{}) {
		writeSchedule(w, v.Schedule)
	}
	writeLines(w, listing.SnapshotNotes(*v)...)
}

func writeSnapshots(w io.Writer, v *api.VolumeSnapshots) {
	if len(v.Snapshots) == 0 {
		fmt.Fprintf(w, "/%s: no snapshots\n", v.Volume)
		return
	}
	fmt.Fprintf(w, "/%s: snapshots hold %s of data and %s of metadata\n", v.Volume, humanize.IBytes(v.HeldData), humanize.IBytes(v.HeldMetadata))
	t := newTable(w)
	defer t.flush()
	fmt.Fprintln(t, "NAME\tCREATED\tKIND\tSIZE\tFILES\tSTATE")
	for _, x := range v.Snapshots {
		state := "ready"
		if x.Deleting {
			state = fmt.Sprintf("deleting (%d records checked)", x.Swept)
		}
		fmt.Fprintf(t, "%s\t%s\t%s\t%s\t%d\t%s\n", quoteUnprintable(x.Name), x.Created.Format(time.RFC3339), x.Period, humanize.IBytes(x.Bytes), x.Files, state)
	}
}

// periodFlags defines a flag for the count of each period, and returns a function that collects those that were given.
// usage has a place for the period's name.
func periodFlags(cmd *cobra.Command, prefix, usage string) func() period.Change {
	counts := map[period.Period]*uint16{}
	for _, p := range period.All {
		counts[p] = cmd.Flags().Uint16(prefix+p.String(), 0, fmt.Sprintf(usage, p))
	}
	return func() period.Change {
		return period.ChangeOf(func(p period.Period) *uint16 { return ifChanged(cmd, prefix+p.String(), *counts[p]) })
	}
}

func snapshotSchedule() *cobra.Command {
	cmd := &cobra.Command{
		Use: "schedule VOLUME", Short: "Take snapshots hourly, daily, weekly or monthly", Args: cobra.ExactArgs(1),
		Long: "Set how many scheduled snapshots to keep. Each new one deletes the oldest beyond that count.\n" +
			"Counts that you omit stay. 0 turns a period off and keeps its snapshots.\n`hawser snapshot list` shows the schedule.\n" +
			"The volumes in its junctions keep at least as many. Name --junctions to lower their counts too.\n\n" + graceHelp,
		Example: "  hawser snapshot schedule /main --hourly 24 --daily 7 --weekly 4",
	}
	counts := periodFlags(cmd, "", "`number` of %s snapshots to keep")
	var confirmed bool
	request := func(args []string) api.ScheduleRequest {
		return api.ScheduleRequest{
			VolumePath: api.NewVolumePath(args[0]), Change: counts(), Confirmed: confirmed,
			Junctions: ifChanged(cmd, junctionsFlagName, includesJunctions(cmd)),
		}
	}
	report(cmd, shortTimeout, func(ctx context.Context, c *call) (api.SnapshotSchedule, error) {
		schedule, err := c.ScheduleSnapshots(ctx, request(c.args))
		if err != nil {
			return schedule, err
		}
		if list, _ := c.Snapshots(ctx, c.args[0]); len(list) == 1 { // the change has succeeded in any case
			writeGrace(cmd.ErrOrStderr(), list[0].GraceUntil)
			if includesJunctions(cmd) && !list[0].Junctions {
				noteUncovered(ctx, c, "the schedule", c.args[0])
			}
		}
		return schedule, nil
	}, writeSchedule)
	reportTree(cmd, alsoInner+", now and later; the choice stays in force", onRequest, func(ctx context.Context, c *call, t *tree.Tree) ([]tree.Result[api.SnapshotSchedule], error) {
		results, err := t.ScheduleSnapshots(ctx, request(c.args))
		if err == nil {
			noteTreeGrace(ctx, c, t)
		}
		return results, err
	}, func(w io.Writer, path string, s api.SnapshotSchedule) {
		fmt.Fprint(w, path, ": ")
		writeSchedule(w, s)
	})
	cmd.MarkFlagsOneRequired("hourly", "daily", "weekly", "monthly", junctionsFlagName)
	return askBeforeLoss(cmd, &confirmed, func(ctx context.Context, c *call) []string {
		return c.inTree(ctx, namesJunctions(cmd), func(ctx context.Context, volume string) []string {
			return scheduleLosses(ctx, c.Client, request([]string{volume}))
		})
	})
}

// noteTreeGrace shows when the last grace period of a tree's schedules ends.
func noteTreeGrace(ctx context.Context, c *call, t *tree.Tree) {
	results, _ := t.Snapshots(ctx) // the change has succeeded in any case
	var until time.Time
	for _, r := range results {
		if r.Result != nil && r.Result.GraceUntil.After(until) {
			until = r.Result.GraceUntil
		}
	}
	writeGrace(c.errOut, until)
}

func writeSchedule(w io.Writer, s api.SnapshotSchedule) {
	fmt.Fprintln(w, "schedule:", listing.Schedule(s))
}

func snapshotDiff() *cobra.Command {
	cmd := &cobra.Command{
		Use: "diff PATH FROM [TO]", Short: "List the paths that changed since a snapshot, or between two", Args: cobra.RangeArgs(2, 3),
		Long: "List the paths that differ between the snapshot FROM and the live files, or the snapshot TO. A rename appears\n" +
			"as a removal and an addition. The command reads every directory below PATH, and a comparison with the live\n" +
			"files that has over 250,000 changes does not show a single moment. A path that is too long to compare is\n" +
			"listed as skipped, and the command then exits 1.",
		Example: "  hawser snapshot diff /main monday\n  hawser snapshot diff /main/projects monday tuesday",
	}
	junctionsFlag(cmd, alsoInner)
	return withJSON(action(cmd, noTimeout, func(ctx context.Context, c *call) error {
		paths, err := c.treePaths(ctx)
		if err != nil {
			return err
		}
		all := api.SnapshotDiff{Changes: []api.PathChange{}} // has the changes only for JSON
		skipped := 0
		for len(paths) > 0 {
			page, err := c.DiffSnapshots(ctx, paths[0], c.args[1], c.optionalArg(2), all.Next)
			if err != nil {
				return c.inJunction(paths[0], err)
			}
			all.Truncated, all.Next = page.Truncated, page.Next
			if page.Next == "" {
				paths = paths[1:]
			}
			for _, x := range page.Changes {
				if x.Change == api.ChangeSkipped {
					skipped++
				}
			}
			if wantsJSON(cmd) {
				all.Changes = append(all.Changes, page.Changes...)
			} else if err := printResult(cmd, page, func(w io.Writer) { writeChanges(w, page.Changes) }); err != nil {
				return err
			}
		}
		err = printResult(cmd, all, func(io.Writer) {})
		if skipped > 0 {
			return fmt.Errorf("paths that are too long were not compared (%d): they are listed as %s", skipped, api.ChangeSkipped)
		}
		return err
	}))
}

func writeChanges(w io.Writer, changes []api.PathChange) {
	for _, x := range changes {
		fmt.Fprintf(w, "%-8s  %s\n", x.Change, bytename.Path(x.Path))
	}
}
