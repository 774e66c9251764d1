package cli

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"slices"
	"time"

	"github.com/spf13/cobra"

	"github.com/hawserfs/hawser/cmd/hawser/internal/parts/monitor"
	"github.com/hawserfs/hawser/internal/runner"
)

func jobsCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use: "jobs", Short: "List the cluster's background jobs, with their progress and last error", Args: cobra.NoArgs,
		Example: "  hawser jobs\n  hawser jobs --all\n  hawser jobs -o json",
	}
	all := cmd.Flags().Bool("all", false, "list the idle jobs too, as -o json does")
	return report(cmd, time.Minute, func(ctx context.Context, c *call) (monitor.Jobs, error) { return c.Jobs(ctx) }, func(w io.Writer, list monitor.Jobs) {
		shown := slices.DeleteFunc(slices.Clone(list.Jobs), func(j monitor.Job) bool { return !*all && j.State == runner.Idle && j.Error == "" })
		asList("no job is running or failing", jobRows)(w, shown)
		if idle := len(list.Jobs) - len(shown); idle > 0 {
			fmt.Fprintf(w, "idle jobs: %d (--all lists them)\n", idle)
		}
		writeMissing(cmd.ErrOrStderr(), list.Missing)
	})
}

func jobRows(t io.Writer, jobs []monitor.Job) {
	fmt.Fprintln(t, "SUBJECT\tJOB\tNODE\tSTATE\tPROGRESS\tLAST ERROR")
	for _, j := range jobs {
		fmt.Fprintf(t, "%s\t%s\t%s\t%s\t%s\t%s\n", cmp.Or(j.Subject, "-"), quoteUnprintable(j.Name), j.Node, j.State,
			cmp.Or(j.Progress, "-"), cmp.Or(quoteUnprintable(j.Error), "-"))
	}
}
