package cli

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"time"

	"github.com/spf13/cobra"

	"github.com/hawserfs/hawser/cmd/hawser/internal/observe/monitor"
)

func jobsCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use: "jobs", Short: "List the cluster's background jobs, with their progress and last error", Args: cobra.NoArgs,
		Example: "  hawser jobs\n  hawser jobs -o json",
	}
	return report(cmd, time.Minute, func(ctx context.Context, c *call) (monitor.Jobs, error) { return c.Jobs(ctx) }, func(w io.Writer, list monitor.Jobs) {
		t := newTable(w)
		fmt.Fprintln(t, "SUBJECT\tJOB\tNODE\tSTATE\tPROGRESS\tLAST ERROR")
		for _, j := range list.Jobs {
			fmt.Fprintf(t, "%s\t%s\t%s\t%s\t%s\t%s\n", cmp.Or(j.Subject, "-"), quoteUnprintable(j.Name), j.Node, j.State,
				cmp.Or(j.Progress, "-"), cmp.Or(quoteUnprintable(j.Error), "-"))
		}
		t.flush()
		writeMissing(cmd.ErrOrStderr(), list.Missing)
	})
}
