package cli

import (
	"context"
	"fmt"
	"io"
	"time"

	"github.com/spf13/cobra"

	"github.com/hawserfs/hawser/cmd/hawser/internal/observe/listing"
	"github.com/hawserfs/hawser/cmd/hawser/internal/parts/monitor"
)

func jobsCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use: "jobs", Short: "List the cluster's background jobs, with their progress and last error", Args: cobra.NoArgs,
		Example: "  hawser jobs\n  hawser jobs --all\n  hawser jobs -o json",
	}
	all := cmd.Flags().Bool("all", false, "list the idle jobs too, as -o json does")
	return report(cmd, time.Minute, func(ctx context.Context, c *call) (monitor.Jobs, error) { return c.Jobs(ctx) }, func(w io.Writer, list monitor.Jobs) {
		t := listing.Jobs(list, *all)
		writeListing(w, t)
		if idle := len(list.Jobs) - len(t.Rows); idle > 0 {
			fmt.Fprintf(w, "idle jobs: %d (--all lists them)\n", idle)
		}
		writeEach(cmd.ErrOrStderr(), "warning:", t.Warnings)
	})
}
