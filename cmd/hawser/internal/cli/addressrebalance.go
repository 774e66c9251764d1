package cli

import (
	"context"
	"fmt"
	"io"
	"time"

	"github.com/dustin/go-humanize/english"
	"github.com/spf13/cobra"

	"github.com/hawserfs/hawser/cmd/hawser/internal/api"
)

func (s *shared) addressRebalance(client func() (*api.Client, error)) *cobra.Command {
	var req api.SpreadRequest
	cmd := &cobra.Command{
		Use: "rebalance", Short: "Spread the addresses evenly, for example after a rolling restart", Args: cobra.NoArgs,
		Long: "Return addresses to their home nodes, and spread the others evenly, within each group and in total.\n" +
			"It makes the fewest moves, gracefully and one at a time. If it is interrupted, run it again.",
		Example: "  hawser address rebalance --dry-run\n  hawser address rebalance",
		RunE: func(cmd *cobra.Command, _ []string) error {
			return with(cmd.Context(), 10*time.Minute, client, func(ctx context.Context, c *api.Client) error {
				result, err := c.SpreadAddresses(ctx, req)
				if err != nil {
					return err
				}
				return s.print(cmd.OutOrStdout(), result, func(w io.Writer) { writeSpread(w, result) })
			})
		},
	}
	cmd.Flags().BoolVar(&req.DryRun, "dry-run", false, "show the moves without making them")
	return s.outputFlag(cmd)
}

func writeSpread(w io.Writer, s api.Spread) {
	verb := "Moved"
	if s.DryRun {
		verb = "Would move"
	}
	for _, m := range s.Moves {
		fmt.Fprintf(w, "%s %s from %s to %s (%s).\n", verb, m.Address, m.From, m.To, english.Plural(m.Clients, "client", ""))
	}
	if len(s.Moves) == 0 {
		fmt.Fprintln(w, "No address needs to move.")
	}
	for _, node := range s.Skipped {
		fmt.Fprintf(w, "notice: node %s gets no address, because it is drained, sick or not serving\n", node)
	}
}
