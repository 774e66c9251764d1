package cli

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"time"

	"github.com/dustin/go-humanize"
	"github.com/spf13/cobra"

	"github.com/hawserfs/hawser/cmd/hawser/internal/api"
	"github.com/hawserfs/hawser/cmd/hawser/internal/jobs/safety"
	"github.com/hawserfs/hawser/internal/parse"
)

func lifecycleDue() *cobra.Command {
	cmd := &cobra.Command{
		Use: "due PATH", Short: "Show what a purge rule deletes for each user", Args: cobra.ExactArgs(1),
		Long: "Scan the directory of a rule with --purge-after, and add up the files that it deletes unless they are used\n" +
			"first. With --files or --user, list the files instead; -o json then prints one object on each line,\n" +
			"with the file's path, uid, bytes and due.",
		Example: "  hawser lifecycle due /scratch --within 7d\n  hawser lifecycle due /scratch --within 7d --user 1001",
	}
	var req api.DueRequest
	match := cmd.Flags().String("match", "", matchHelp)
	cmd.Flags().DurationVar(&req.Within, "within", 0, "include the files that become due in this time")
	cmd.Flags().Var(optional(&req.UID, "name", parse.User), "user", "list the files of this user (name or id)")
	cmd.Flags().BoolVar(&req.List, "files", false, "list the files of all users")
	return withJSON(action(cmd, time.Minute, func(ctx context.Context, c *call) (err error) {
		if req.LifecycleRule, err = findPurgeRule(ctx, c, *match); err != nil {
			return err
		}
		if !req.Purges() {
			return fmt.Errorf("%q has no purge rule for %q: see `hawser lifecycle list`", req.Path, req.Match)
		}
		if req.List || req.UID != nil {
			return listDueFiles(c, req)
		}
		return summarizeDueFiles(c, req, "")
	}))
}

// findPurgeRule is findLifecycleRule, but the pattern defaults to "*" unless the directory's only rule is a purge rule.
func findPurgeRule(ctx context.Context, c *call, match string) (api.LifecycleRule, error) {
	if r, err := findLifecycleRule(ctx, c, match); match != "" || err == nil && r.Purges() {
		return r, err
	}
	return findLifecycleRule(ctx, c, "*")
}

// summarizeDueFiles prints a row for each user. The scan has no timeout.
func summarizeDueFiles(c *call, req api.DueRequest, footer string) error {
	summary, err := c.DueFiles(c.cmd.Context(), req, func(api.DueEvent) {})
	if err != nil {
		return err
	}
	return printResult(c.cmd, summary, func(w io.Writer) {
		fmt.Fprintln(w, describeLifecycleRule(req.LifecycleRule))
		var files, bytes uint64
		t := newTable(w)
		fmt.Fprintln(t, "USER\tFILES\tSIZE\tFIRST DUE")
		for _, u := range summary.Users {
			fmt.Fprintf(t, "%s\t%d\t%s\t%s\n", describeUser(u.UID), u.Files, humanize.IBytes(u.Bytes), u.First.Local().Format(time.DateTime))
			files, bytes = files+u.Files, bytes+u.Bytes
		}
		t.flush()
		fmt.Fprintf(w, "to delete: %d files (%s)\n", files, humanize.IBytes(bytes))
		writeBrake(w, req.Safety(), safety.Share{Doomed: files, Total: summary.Total})
		fmt.Fprint(w, footer)
	})
}

func listDueFiles(c *call, req api.DueRequest) error {
	p, err := newPathPrinter(c, false)
	if err != nil {
		return err
	}
	req.List = true
	_, err = c.DueFiles(c.cmd.Context(), req, func(e api.DueEvent) {
		for _, f := range e.Files {
			if wantsJSON(c.cmd) {
				p.printJSON(f)
				continue
			}
			fmt.Fprintf(p, "%s  %10d  %9s  ", f.Due.Local().Format(time.DateTime), f.UID, humanize.IBytes(f.Bytes))
			p.print([]byte(f.Exact()))
		}
	})
	return cmp.Or(err, p.Flush())
}
