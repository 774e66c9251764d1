package cli

import (
	"context"
	"errors"
	"fmt"
	"io"
	"strings"

	"github.com/dustin/go-humanize"
	"github.com/spf13/cobra"

	"github.com/hawserfs/hawser/cmd/hawser/internal/api"
)

func scrubCommand() *cobra.Command {
	var req api.ScrubRequest
	cmd := &cobra.Command{
		Use: "scrub [PATH]", Short: "Verify stored data and repair corrupt or missing replicas", Args: cobra.MaximumNArgs(1),
		Long: "Scrub the files under PATH, the disks of a node, one disk, or everything, without waiting for the\n" +
			"background scrub (scrub.every). PATH starts with the volume name. Ctrl-C stops the scrub; completed\n" +
			"repairs are kept.\n\n" +
			"The exit status is 0 if the scrub finished and repaired all damage.",
	}
	cmd.Flags().StringVar((*string)(&req.Node), "node", "", "scrub only the disks of this node")
	cmd.Flags().Uint32Var((*uint32)(&req.Store), "store", 0, "scrub only the disk with this number (see 'hawser disk list')")
	action(cmd, noTimeout, func(ctx context.Context, c *call) error {
		name := c.optionalArg(0)
		if name != "" {
			req.FilePath = new(api.NewFilePath(name))
		}
		found := newFindings(cmd, "problem:")
		sum, err := c.Scrub(ctx, req, func(e api.ScrubEvent) { found.event(e.Problem, e.Progress) })
		// A mistyped subcommand is indistinguishable from a volume name until the server rejects it.
		if err != nil && name != "" && len(cmd.SuggestionsFor(name)) > 0 {
			err = errors.Join(err, unknownCommand(cmd, name))
		}
		if err != nil {
			return found.abort(err)
		}
		result := struct {
			api.ScrubSummary
			*findings
		}{sum, found}
		if err := printResult(cmd, result, func(w io.Writer) { writeScrub(w, sum) }); err != nil {
			return err
		}
		if sum.Failed > 0 || len(sum.Skipped) > 0 {
			return fmt.Errorf("scrub incomplete: %d copies could not be repaired, %d disks were not fully scrubbed; see `hawser scrub status`", sum.Failed, len(sum.Skipped))
		}
		return nil
	})
	status := &cobra.Command{Use: "status", Short: "Show scrub progress and the replicas that could not be repaired", Args: cobra.NoArgs}
	cmd.AddCommand(report(status, shortTimeout, func(ctx context.Context, c *call) ([]api.NodeScrubs, error) { return c.ScrubStatus(ctx) }, writeScrubStatus))
	return withJSON(cmd)
}

func writeScrub(w io.Writer, s api.ScrubSummary) {
	fmt.Fprintf(w, "%d copies on %d disks read (%s): %d corrupt, %d missing; %d repaired, %d could not be repaired\n",
		s.Copies, len(s.Stores), humanize.IBytes(s.Bytes), s.Bad, s.Missing, s.Repaired, s.Failed)
	if len(s.Skipped) > 0 {
		fmt.Fprintf(w, "NOT FULLY SCRUBBED: disks %s\n", strings.Trim(fmt.Sprint(s.Skipped), "[]"))
	}
}

func writeScrubStatus(w io.Writer, list []api.NodeScrubs) {
	t := newTable(w)
	fmt.Fprintln(t, "DISK\tNODE\tPASS\tDONE\tRATE\tCOPIES\tBAD\tMISSING\tREPAIRED\tNOT REPAIRED")
	for _, n := range list {
		if n.Error != "" {
			fmt.Fprintf(t, "?\t%s\t%s\t\t\t\t\t\t\t\n", n.Node, n.Error)
		}
		for _, x := range n.Stores {
			pass, rate, done := "not started", "", ""
			switch st := x.State; {
			case x.Running:
				pass, done = "began "+humanize.Time(st.Began), fmt.Sprintf("%.0f %%", 100*x.Done)
				rate = humanize.IBytes(x.Rate) + "/s"
			case !st.Ended.IsZero():
				pass, done = "ended "+humanize.Time(st.Ended), "100 %"
			}
			c := x.State.Counts
			fmt.Fprintf(t, "%d\t%s\t%s\t%s\t%s\t%d\t%d\t%d\t%d\t%d\n", x.Store, n.Node, pass, done, rate,
				c.Copies, c.Bad, c.Missing, c.Repaired, uint64(len(x.State.Problems))+x.State.Lost)
		}
	}
	t.flush()
	for _, n := range list {
		for _, x := range n.Stores {
			if x.Fault != "" {
				fmt.Fprintf(w, "disk %d: scrub is blocked: %s\n", x.Store, x.Fault)
			}
			if x.State.Counts.Uncompared > 0 {
				fmt.Fprintf(w, "disk %d: a pool did not answer during this pass, so missing copies of its volumes may have gone unnoticed: run `hawser scrub --store %[1]d`\n", x.Store)
			}
			for _, p := range x.State.Problems {
				fmt.Fprintf(w, "problem: disk %d: volume %d, blob %v %s\n", x.Store, p.Key.Group, p.Key.Blob, p.Text)
			}
			if x.State.Lost > 0 {
				fmt.Fprintf(w, "problem: disk %d: %d more copies could not be repaired\n", x.Store, x.State.Lost)
			}
		}
	}
}
