package cli

import (
	"context"
	"fmt"
	"io"
	"time"

	"github.com/dustin/go-humanize"
	"github.com/spf13/cobra"

	"github.com/hawserfs/hawser/cmd/hawser/internal/api"
)

const snapshotTimeout = 30 * time.Second

func (s *shared) snapshot() *cobra.Command {
	cmd := &cobra.Command{
		Use: "snapshot", Short: "Take snapshots of volumes and restore files from them",
		Example: "  hawser snapshot create /main monday\n  hawser snapshot restore /main/projects monday",
	}
	cmd.AddCommand(s.snapshotCreate(), s.snapshotList(), s.snapshotDelete(), s.snapshotDiff(), s.snapshotRestore(), s.snapshotRollback(), s.snapshotCancel(), s.snapshotSchedule())
	return cmd
}

// snapshotCommand makes cmd run one admin request and print its result.
func snapshotCommand[T any](s *shared, cmd *cobra.Command, request func(context.Context, *api.Client, []string) (T, error), text func(io.Writer, T)) *cobra.Command {
	client := s.admin(cmd)
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		return with(cmd.Context(), snapshotTimeout, client, func(ctx context.Context, c *api.Client) error {
			result, err := request(ctx, c, args)
			if err != nil {
				return err
			}
			return s.print(cmd.OutOrStdout(), result, func(w io.Writer) { text(w, result) })
		})
	}
	return s.outputFlag(cmd)
}

func (s *shared) snapshotCreate() *cobra.Command {
	return snapshotCommand(s, &cobra.Command{
		Use: "create VOLUME NAME", Short: "Take a snapshot of a volume", Args: cobra.ExactArgs(2),
		Long:    "Take a snapshot of a volume. It contains every write that was acknowledged as stable.\nClients read it at .snapshot/NAME in any directory.",
		Example: "  hawser snapshot create /main monday",
	}, func(ctx context.Context, c *api.Client, args []string) (api.Snapshot, error) {
		return c.CreateSnapshot(ctx, api.SnapshotRequest{Volume: args[0], Name: args[1]})
	}, func(w io.Writer, x api.Snapshot) { fmt.Fprintf(w, "created snapshot %q\n", x.Name) })
}

func (s *shared) snapshotDelete() *cobra.Command {
	return snapshotCommand(s, &cobra.Command{
		Use: "delete VOLUME NAME", Short: "Delete a snapshot permanently", Args: cobra.ExactArgs(2),
		Example: "  hawser snapshot delete /main monday",
	}, func(ctx context.Context, c *api.Client, args []string) (api.Snapshot, error) {
		return c.DeleteSnapshot(ctx, api.SnapshotRequest{Volume: args[0], Name: args[1]})
	}, func(w io.Writer, x api.Snapshot) {
		fmt.Fprintf(w, "deleted snapshot %q; its space is freed in the background (see `hawser snapshot list`)\n", x.Name)
	})
}

func (s *shared) snapshotList() *cobra.Command {
	return snapshotCommand(s, &cobra.Command{
		Use: "list [VOLUME]", Short: "List snapshots, the space they hold, and incomplete restores", Args: cobra.MaximumNArgs(1),
		Example: "  hawser snapshot list /main",
	}, func(ctx context.Context, c *api.Client, args []string) ([]api.VolumeSnapshots, error) {
		return c.Snapshots(ctx, append(args, "")[0])
	}, func(w io.Writer, list []api.VolumeSnapshots) {
		for _, v := range list {
			writeSnapshots(w, &v)
			if v.Schedule != (api.SnapshotSchedule{}) {
				writeSchedule(w, v.Schedule)
				writeGrace(w, v.GraceUntil)
			}
			for _, r := range v.Restores {
				if r.Partial != "" {
					writeRestore(w, r)
				}
			}
		}
	})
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

func (s *shared) snapshotSchedule() *cobra.Command {
	cmd := &cobra.Command{
		Use: "schedule VOLUME", Short: "Take snapshots hourly, daily or weekly", Args: cobra.ExactArgs(1),
		Long: "Set how many scheduled snapshots to keep. Each new one deletes the oldest beyond that count.\n" +
			"Counts that you omit stay. 0 turns a period off and keeps its snapshots.\n`hawser snapshot list` shows the schedule.\n\n" + graceHelp,
		Example: "  hawser snapshot schedule /main --hourly 24 --daily 7 --weekly 4",
	}
	counts, periods := map[string]*uint16{}, []string{"hourly", "daily", "weekly"}
	for _, period := range periods {
		counts[period] = cmd.Flags().Uint16(period, 0, "`number` of "+period+" snapshots to keep")
	}
	cmd.MarkFlagsOneRequired(periods...)
	given := func(period string) *uint16 {
		if !cmd.Flags().Changed(period) {
			return nil
		}
		return counts[period]
	}
	var confirmed bool
	request := func(args []string) api.ScheduleRequest {
		return api.ScheduleRequest{Volume: args[0], Hourly: given("hourly"), Daily: given("daily"), Weekly: given("weekly"), Confirmed: confirmed}
	}
	snapshotCommand(s, cmd, func(ctx context.Context, c *api.Client, args []string) (api.SnapshotSchedule, error) {
		schedule, err := c.ScheduleSnapshots(ctx, request(args))
		if err != nil {
			return schedule, err
		}
		if list, _ := c.Snapshots(ctx, args[0]); len(list) == 1 { // the change has succeeded in any case
			writeGrace(cmd.ErrOrStderr(), list[0].GraceUntil)
		}
		return schedule, nil
	}, writeSchedule)
	return s.askBeforeLoss(cmd, &confirmed, func(ctx context.Context, c *api.Client, args []string) []string {
		return scheduleLosses(ctx, c, request(args))
	})
}

func writeSchedule(w io.Writer, s api.SnapshotSchedule) {
	keep := func(n uint16) string {
		if n == 0 {
			return "off"
		}
		return fmt.Sprint("keeps ", n)
	}
	fmt.Fprintf(w, "schedule: hourly %s, daily %s, weekly %s\n", keep(s.Hourly), keep(s.Daily), keep(s.Weekly))
}

func (s *shared) snapshotDiff() *cobra.Command {
	cmd := &cobra.Command{
		Use: "diff PATH FROM [TO]", Short: "List the paths that changed since a snapshot, or between two", Args: cobra.RangeArgs(2, 3),
		Example: "  hawser snapshot diff /main monday\n  hawser snapshot diff /main/projects monday tuesday",
	}
	client := s.admin(cmd)
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		return with(cmd.Context(), time.Hour, client, func(ctx context.Context, c *api.Client) error {
			diff, err := c.DiffSnapshots(ctx, args[0], args[1], append(args, "")[2])
			if err != nil {
				return err
			}
			err = s.print(cmd.OutOrStdout(), diff, func(w io.Writer) {
				for _, x := range diff.Changes {
					fmt.Fprintf(w, "%-8s  %s\n", x.Change, quoteUnprintable(x.Path))
				}
			})
			if diff.Truncated {
				return fmt.Errorf("only the first %d changes are listed: compare a subdirectory", len(diff.Changes))
			}
			return err
		})
	}
	return s.outputFlag(cmd)
}
