package cli

import (
	"cmp"
	"fmt"
	"io"

	"github.com/dustin/go-humanize"

	"github.com/hawserfs/hawser/cmd/hawser/internal/api"
	"github.com/hawserfs/hawser/cmd/hawser/internal/jobs/migrate"
	"github.com/hawserfs/hawser/internal/bytename"
	"github.com/hawserfs/hawser/internal/parse"
)

// previewMigration prints a line for each entry that a pass would change or report, and then the totals.
func previewMigration(c *call, req api.MigrationRequest) error {
	out, err := newPathPrinter(c, false)
	if err != nil {
		return err
	}
	p, err := c.PreviewMigration(c.cmd.Context(), req, func(f api.MigrationFinding) {
		switch {
		case wantsJSON(c.cmd):
			out.printJSON(f)
		case f.Kind == migrate.WouldCopy, f.Kind == migrate.WouldDelete:
			fmt.Fprintf(out, "%-8s %s\n", f.Kind, bytename.Path(f.Exact()))
		default:
			fmt.Fprintf(out, "%-8s %s: %s\n", f.Kind, bytename.Path(f.Exact()), quoteUnprintable(f.Reason))
		}
	})
	if err := cmp.Or(out.Flush(), err); err != nil {
		return err
	}
	fmt.Fprintf(c.errOut, "a pass would copy %d files (%s), move %d directories and delete %d entries; nothing was changed\n",
		p.Copied, humanize.IBytes(p.CopiedBytes), p.Moved, p.Removed)
	if p.Held {
		fmt.Fprintln(c.errOut, "its deletions would wait for `hawser deletions confirm`")
	}
	return nil
}

func writeMovesAndDeletions(w io.Writer, m api.Migration) {
	if m.Moved > 0 {
		fmt.Fprintf(w, "moved:    %d directories\n", m.Moved)
	}
	if m.Waiting > 0 {
		fmt.Fprintf(w, "waiting:  %d deletions\n", m.Waiting)
	}
	if m.Removed > 0 && m.Trash > 0 {
		fmt.Fprintf(w, "trash:    what was removed can be restored for %s, unless its space is needed; see `hawser rm list`\n", parse.FormatAge(m.Trash))
	}
}
