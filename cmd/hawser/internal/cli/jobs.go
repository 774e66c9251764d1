package cli

import (
	"cmp"
	"context"
	"fmt"
	"io"

	"github.com/spf13/cobra"

	"github.com/hawserfs/hawser/cmd/hawser/internal/api"
)

func (s *shared) jobs() *cobra.Command {
	cmd := &cobra.Command{
		Use: "jobs", Short: "List the cluster's background jobs, with their progress and last error", Args: cobra.NoArgs,
		Example: "  hawser jobs\n  hawser jobs -o json",
	}
	return s.reportCommand(cmd, func(ctx context.Context, c *api.Client, w io.Writer, _ []string) error {
		list, err := c.Jobs(ctx)
		if err != nil {
			return err
		}
		return s.print(w, list, func(w io.Writer) {
			t := newTable(w)
			fmt.Fprintln(t, "SUBJECT\tJOB\tNODE\tSTATE\tPROGRESS\tLAST ERROR")
			for _, j := range list.Jobs {
				fmt.Fprintf(t, "%s\t%s\t%s\t%s\t%s\t%s\n", cmp.Or(j.Subject, "-"), quoteUnprintable(j.Name), j.Node, j.State,
					cmp.Or(j.Progress, "-"), cmp.Or(quoteUnprintable(j.Error), "-"))
			}
			t.flush()
			writeMissing(cmd.ErrOrStderr(), list.Missing)
		})
	})
}
