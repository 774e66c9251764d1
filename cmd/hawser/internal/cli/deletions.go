package cli

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"time"

	"github.com/dustin/go-humanize"
	"github.com/spf13/cobra"

	"github.com/hawserfs/hawser/cmd/hawser/internal/api"
	"github.com/hawserfs/hawser/cmd/hawser/internal/jobs/safety"
	"github.com/hawserfs/hawser/internal/bytename"
)

func deletionsCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use: "deletions", Short: "Review, pause and confirm what migrations, imports and lifecycle rules delete",
		Long: "Migrations with --delete, imports, purge rules and lifecycle rules record each deletion. A pass that\n" +
			"would delete a large share of its tree waits for confirmation. `hawser rm undo` restores what went to the trash.",
		Example: "  hawser deletions log /scratch --since 1d\n  hawser deletions pause\n  hawser deletions confirm /scratch",
	}
	cmd.AddCommand(
		deletionsList(), deletionsLog(), deletionsConfirm(),
		deletionsPause(api.PauseDeletions, "paused", "Pause the deletions of one migration, import or lifecycle rule, or of the whole cluster"),
		deletionsPause(api.ResumeDeletions, "resumed", "End a pause of deletions"),
	)
	return cmd
}

const deletionsMatchHelp = "select only the lifecycle rule with this `pattern`"

// deletionStatus is the result of `hawser deletions list`.
type deletionStatus struct {
	api.ClusterPause
	Jobs []api.DeletionStop `json:"jobs"`
}

func deletionsList() *cobra.Command {
	return report(&cobra.Command{
		Use: "list", Short: "List the deletions that are paused or wait for confirmation", Args: cobra.NoArgs,
		Example: "  hawser deletions list",
	}, shortTimeout, func(ctx context.Context, c *call) (s deletionStatus, err error) {
		s.ClusterPause, err = c.ClusterPause(ctx)
		if err == nil {
			s.Jobs, err = c.DeletionStops(ctx)
		}
		return s, err
	}, func(w io.Writer, s deletionStatus) {
		if s.Paused {
			fmt.Fprintln(w, "all deletions of the cluster are paused")
		} else if len(s.Jobs) == 0 {
			fmt.Fprintln(w, "no deletions are paused or wait for confirmation")
		}
		for _, j := range s.Jobs {
			if j.Paused {
				fmt.Fprintf(w, "%s: paused\n", describeDeletingJob(j))
			}
			if j.Held > 0 {
				fmt.Fprintf(w, "%s: waits for confirmation to delete %d of %d entries\n", describeDeletingJob(j), j.Held, j.Total)
			}
		}
	})
}

func describeDeletingJob(j api.DeletionStop) string {
	return j.Job + " " + bytename.Path(j.Exact()).String()
}

// pauseResult is the new state of some jobs or, if there are none, of the cluster.
type pauseResult struct {
	Paused bool               `json:"paused"`
	Jobs   []api.DeletionStop `json:"jobs,omitempty"`
}

func deletionsPause(act api.DeletionAction, done, short string) *cobra.Command {
	cmd := &cobra.Command{
		Use: string(act) + " [PATH]", Short: short, Args: cobra.MaximumNArgs(1),
		Long: "PATH is the destination of a migration or an import, or the path of a lifecycle rule. Without it, the\n" +
			"command concerns the pause of the whole cluster, which is separate from those of single jobs. That\n" +
			"pause also keeps the trash of automatic deletions, even if writes fail for lack of space.",
		Example: fmt.Sprintf("  hawser deletions %s\n  hawser deletions %[1]s /main/run1 --match 'step-*'", act),
	}
	match := cmd.Flags().String("match", "", deletionsMatchHelp)
	return report(cmd, shortTimeout, func(ctx context.Context, c *call) (r pauseResult, err error) {
		r.Paused = act == api.PauseDeletions
		switch {
		case len(c.args) == 0 && *match != "":
			return r, errors.New("--match needs the path of the lifecycle rule")
		case len(c.args) == 0:
			return r, c.SetClusterPause(ctx, api.ClusterPause{Paused: r.Paused})
		}
		r.Jobs, err = c.ChangeDeletions(ctx, api.DeletionsRequest{FilePath: api.NewFilePath(c.args[0]), Match: *match, Action: act})
		for i := range r.Jobs {
			r.Jobs[i].Paused = r.Paused
		}
		return r, err
	}, func(w io.Writer, r pauseResult) {
		if len(r.Jobs) == 0 {
			fmt.Fprintln(w, done, "the deletions of the cluster")
		}
		for _, j := range r.Jobs {
			fmt.Fprintln(w, done, "the deletions of", describeDeletingJob(j))
		}
	})
}

func deletionsConfirm() *cobra.Command {
	cmd := &cobra.Command{
		Use: "confirm PATH", Short: "Let a pass delete a large share of its tree", Args: cobra.ExactArgs(1),
		Long: "PATH is the destination of a migration or an import, or the path of a lifecycle rule. The confirmation lasts\n" +
			"for the pass that waits. If that pass then finds many more deletions than this command prints, it waits again.",
		Example: "  hawser deletions confirm /scratch",
	}
	match := cmd.Flags().String("match", "", deletionsMatchHelp)
	return report(cmd, shortTimeout, func(ctx context.Context, c *call) ([]api.DeletionStop, error) {
		return c.ChangeDeletions(ctx, api.DeletionsRequest{FilePath: api.NewFilePath(c.args[0]), Match: *match, Action: api.ConfirmDeletions})
	}, func(w io.Writer, jobs []api.DeletionStop) {
		for _, j := range jobs {
			fmt.Fprintf(w, "confirmed that %s deletes %d of %d entries\n", describeDeletingJob(j), j.Held, j.Total)
		}
	})
}

func deletionsLog() *cobra.Command {
	cmd := &cobra.Command{
		Use: "log PATH", Short: "List what was deleted at and below a path, and why", Args: cobra.ExactArgs(1),
		Long: "List the recorded deletions, oldest first. -o json prints one object on each line. Backups do not\n" +
			"include these records.",
		Example: "  hawser deletions log /main\n  hawser deletions log /scratch/alice --since 1d -o json",
	}
	since := cmd.Flags().Duration("since", 0, "list only the deletions of this last period")
	return withJSON(action(cmd, shortTimeout, func(_ context.Context, c *call) error {
		p, err := newPathPrinter(c, false)
		if err != nil {
			return err
		}
		q := api.DeletionQuery{FilePath: api.NewFilePath(c.args[0])}
		if *since > 0 {
			q.Since = time.Now().Add(-*since)
		}
		_, err = c.DeletionLog(cmd.Context(), q, func(e api.DeletionEvent) {
			for _, d := range e.Deletions {
				if wantsJSON(cmd) {
					p.printJSON(d)
					continue
				}
				fmt.Fprintf(p, "%s  %9s  %s: %s  ", d.Time.Local().Format(time.DateTime), humanize.IBytes(d.Bytes), d.By, quoteUnprintable(d.Reason))
				p.print([]byte(d.Exact()))
			}
		})
		return cmp.Or(err, p.Flush())
	}))
}

// writeBrake tells in a dry run that the brake would hold a pass.
func writeBrake(w io.Writer, s safety.Settings, share safety.Share) {
	if s.Brakes(share) {
		fmt.Fprintf(w, "that is %d%% of the tree, so the pass waits for `hawser deletions confirm`\n", 100*share.Doomed/max(share.Total, 1))
	}
}
