package cli

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/hawserfs/hawser/cmd/hawser/internal/api"
	"github.com/hawserfs/hawser/cmd/hawser/internal/parts/audit"
	"github.com/hawserfs/hawser/cmd/hawser/internal/parts/audit/accesslog"
	"github.com/hawserfs/hawser/cmd/hawser/internal/parts/monitor"
	"github.com/hawserfs/hawser/internal/bytename"
	"github.com/hawserfs/hawser/internal/parse"
)

// withFileAudit adds --files to the command that lists the administrative changes.
func withFileAudit(cmd *cobra.Command) *cobra.Command {
	var req api.FileAuditRequest
	flags := cmd.Flags()
	files := flags.Bool("files", false, "search the access logs of all nodes instead")
	flags.Var(optional(&req.UID, "name", parse.User), "user", "with --files, only this user (name or id), before squashing")
	since := flags.String("since", "", "with --files, an age such as 2h, or a time such as '2026-01-31 14:00'")
	until := flags.String("until", "", "with --files, the end of the period, in the form of --since")
	flags.IntVar(&req.Limit, "limit", api.DefaultFileAuditLimit, fmt.Sprint("with --files, records to list, up to ", accesslog.MaxLimit))

	listChanges := cmd.RunE
	searchFiles := action(cmd, shortTimeout, func(ctx context.Context, c *call) (err error) {
		req.Path = c.optionalArg(0)
		if req.Since, err = parseSince(*since, time.Now()); err != nil {
			return err
		}
		if req.Until, err = parseSince(*until, time.Now()); err != nil {
			return errors.New(strings.Replace(err.Error(), "--since", "--until", 1))
		}
		found, err := c.FileAudit(ctx, req)
		if err != nil {
			return err
		}
		return printFileAudit(c, found)
	}).RunE
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		if *files {
			return searchFiles(cmd, args)
		}
		if len(args) > 0 {
			return errors.New("a path needs --files")
		}
		for _, name := range []string{"user", "since", "until", "limit", "socket", "server"} {
			if flags.Changed(name) {
				return fmt.Errorf("--%s needs --files", name)
			}
		}
		return listChanges(cmd, args)
	}
	return cmd
}

// printFileAudit prints the records and says what they lack. It fails if a node has not answered.
func printFileAudit(c *call, found monitor.FileAudit) error {
	if err := printResult(c.cmd, found, func(w io.Writer) { writeFileAudit(w, found.Records) }); err != nil {
		return err
	}
	if !found.ContinueUntil.IsZero() {
		c.warn("earlier records may match too: continue with --until " + found.ContinueUntil.Format(time.RFC3339Nano))
	}
	for _, node := range slices.Sorted(maps.Keys(found.Begins)) {
		c.warn(fmt.Sprintf("node %s has deleted its records from before %s", node, found.Begins[node].Format(time.RFC3339)))
	}
	if found.Corrupt > 0 {
		c.warn(fmt.Sprint("corrupt lines skipped: ", found.Corrupt))
	}
	if found.Unplaced > 0 {
		c.warn(fmt.Sprintf("%d more records may match, but their paths are partial: search the whole volume, and look for /?", found.Unplaced))
	}
	for _, notice := range found.Notices {
		c.warn(quoteUnprintable(notice))
	}
	var missing error
	for _, m := range found.Missing {
		missing = errors.Join(missing, fmt.Errorf("the records of node %s are missing: %s", m.Node, quoteUnprintable(m.Error)))
	}
	return missing
}

var writeFileAudit = asList("no records", func(t io.Writer, records []accesslog.Record) {
	fmt.Fprintln(t, "TIME\tNODE\tCLIENT\tUSER\tOPERATION\tRESULT\tPATH")
	for _, r := range records {
		user := "-"
		if r.UID != nil {
			user = strings.TrimSpace(fmt.Sprint(*r.UID, " ", r.Principal))
		}
		cells := []string{
			r.Time.Format(time.RFC3339), string(r.Node), cmp.Or(r.Client, "-"), user, r.Op, cmp.Or(string(r.Result), "-"), describeAccess(&r),
		}
		for i, cell := range cells {
			cells[i] = audit.Printable(cell)
		}
		fmt.Fprintln(t, strings.Join(cells, "\t"))
	}
})

// describeAccess returns the paths and the details of a record.
func describeAccess(r *accesslog.Record) string {
	if r.Op == accesslog.OpGap && r.Lost == 0 {
		return fmt.Sprintf("records may be missing since %s: %s", r.Since.Format(time.RFC3339), r.Error)
	}
	if r.Op == accesslog.OpGap {
		return fmt.Sprintf("%d records lost since %s: %s", r.Lost, r.Since.Format(time.RFC3339), r.Error)
	}
	text := describeAuditedPath(r.Path, r.PathBytes, r.Snapshot)
	if r.From != "" {
		text += " from " + describeAuditedPath(r.From, r.FromBytes, r.FromSnapshot)
	}
	if r.Set != "" {
		text += " " + r.Set
	}
	if r.Xattr != "" {
		text += " user." + bytename.Path(r.Xattr).Word()
	}
	if r.Partial {
		text += " (partial)"
	}
	return text
}

func describeAuditedPath(shown string, exact []byte, snapshot string) string {
	text := bytename.Path(cmp.Or(string(exact), shown)).Word()
	if snapshot != "" {
		text += " in snapshot " + bytename.Path(snapshot).Word()
	}
	return text
}
