package cli

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"strings"
	"time"

	lru "github.com/hashicorp/golang-lru/v2"
	"github.com/mattn/go-runewidth"
	"github.com/spf13/cobra"

	"github.com/hawserfs/hawser/cmd/hawser/internal/api"
	"github.com/hawserfs/hawser/cmd/hawser/internal/observe/listing"
	"github.com/hawserfs/hawser/cmd/hawser/internal/parts/monitor"
	"github.com/hawserfs/hawser/internal/activity"
	"github.com/hawserfs/hawser/internal/userdb"
)

func topCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use: "top", Short: "Show throughput and latency by node, volume, client or user, and file", Args: cobra.NoArgs,
		Long: "Show the NFS requests of the last 2 seconds in the whole cluster. On a terminal the view refreshes\n" +
			"until you press q or Ctrl-C. HIT is the share of reads that did not wait for a disk.",
		Example: "  hawser top\n  hawser top --sort latency\n  hawser top --by user\n  hawser top --once --limit 50\n  hawser top -o json",
	}
	var q monitor.TopQuery
	cmd.Flags().StringVar((*string)(&q.Sort), "sort", string(monitor.ByLoad), "order of the rows: load (bytes and requests), read, write, ops or latency")
	cmd.Flags().IntVar(&q.Limit, "limit", api.DefaultTopLimit, fmt.Sprint("volumes, clients, users and files to show, up to ", monitor.MaxTopLimit))
	by := cmd.Flags().String("by", "client", "show the requests of each client or of each user; JSON has both")
	once := cmd.Flags().Bool("once", false, "print one report and exit")
	return withJSON(action(cmd, shortTimeout, func(_ context.Context, c *call) error {
		if *by != "client" && *by != "user" {
			return fmt.Errorf("invalid --by %q: use client or user", *by)
		}
		var top monitor.Top
		fetch := func() error {
			return c.bounded(func(ctx context.Context) (err error) {
				top, err = c.Top(ctx, q)
				switch {
				case wantsJSON(cmd):
				case *by == "user":
					top.Clients = nil
				default:
					top.Users = nil
				}
				return err
			})
		}
		err, w := fetch(), cmd.OutOrStdout()
		if err != nil {
			return err
		}
		if _, height := terminalSize(w); *once || wantsJSON(cmd) || height == 0 {
			return printResult(cmd, top, func(w io.Writer) { writeTop(w, top, max(q.Limit, len(top.Nodes))) })
		}
		ctx, restore := quitOnKey(cmd.Context(), cmd.InOrStdin())
		defer restore()
		for tick := time.Tick(activity.Window); ctx.Err() == nil; {
			if err != nil {
				drawScreen(w, fmt.Sprintf("retrying: %v\n", err))
			} else {
				width, height := terminalSize(w)
				drawScreen(w, shortenPaths(fitTop(top, height-1), top.Files, width))
			}
			select {
			case <-tick:
				err = fetch()
			case <-ctx.Done():
			}
		}
		return nil
	}))
}

// fitTop shortens the longest tables until the report has at most height lines.
func fitTop(top monitor.Top, height int) string {
	for rows := max(height, 1); ; rows-- {
		var text strings.Builder
		if writeTop(&text, top, rows); rows == 1 || strings.Count(text.String(), "\n") <= height {
			return text.String()
		}
	}
}

// shortenPaths cuts the start of each path that makes its line wider than the terminal,
// because the end is what distinguishes files.
func shortenPaths(report string, files []monitor.TopFile, width int) string {
	lines := strings.Split(report, "\n")
	for i, line := range lines {
		excess := runewidth.StringWidth(line) - width
		for _, f := range files {
			path := quoteUnprintable(f.Path)
			if before, ok := strings.CutSuffix(line, "  "+path); ok && excess > 0 {
				lines[i] = before + "  " + runewidth.TruncateLeft(path, excess+3, "...")
			}
		}
	}
	return strings.Join(lines, "\n")
}

// writeTop writes up to rows rows of each table.
func writeTop(w io.Writer, top monitor.Top, rows int) {
	const throughput, rates = "READ MB/s\tWRITE MB/s\tOPS/s", "READ MB/s\tWRITE MB/s\tOPS/s\tP50\tP95\tP99\tHIT"
	fmt.Fprintf(w, "%s, last %v\n", top.Time.Local().Format(time.DateTime), top.Window)
	writeEach(w, "warning:", listing.TopWarnings(top))
	t := newTable(w)
	section := func(header string, n int, row func(i int) string) {
		if n == 0 {
			return
		}
		if n > rows {
			header = strings.Replace(header, "\t", fmt.Sprintf(" (%d more)\t", n-rows), 1)
		}
		fmt.Fprintln(t, strings.Repeat("\t", 8)) // empty cells keep the tables aligned
		fmt.Fprintln(t, header)
		for i := range min(n, rows) {
			fmt.Fprintln(t, row(i))
		}
	}
	section("NODE\t"+rates+"\t", len(top.Nodes), func(i int) string { return rateCells(string(top.Nodes[i].Node), top.Nodes[i].Rates) })
	if len(top.Nodes) > 1 {
		fmt.Fprintln(t, rateCells("(all)", top.Total))
	}
	section("QUEUE\tRUNNING\tWAITING\tWAIT\tMAX\tMOSTLY FOR", len(top.Queues), func(i int) string { return queueCells(top.Queues[i]) })
	section("VOLUME\t"+rates+"\t", len(top.Volumes), func(i int) string { return rateCells(top.Volumes[i].Volume, top.Volumes[i].Rates) })
	section("CLIENT\t"+rates+"\tNAME", len(top.Clients), func(i int) string {
		c := top.Clients[i]
		return rateCells(c.Address.String(), c.Rates) + listing.Names(c.Names)
	})
	section("USER\t"+rates+"\tBUSIEST CLIENT", len(top.Users), func(i int) string {
		u := top.Users[i]
		return rateCells(userLabel(u.UID), u.Rates) + u.Client.String()
	})
	section("INODE\t"+throughput+"\tFILE", len(top.Files), func(i int) string {
		f := top.Files[i]
		return fmt.Sprintf("%d\t%s\t%s", f.Inode, throughputCells(f.Throughput), quoteUnprintable(cmp.Or(f.Path, "(in /"+f.Volume+")")))
	})
	t.flush()
}

func queueCells(q monitor.TopQueue) string {
	user := "-"
	switch u := q.Busiest; {
	case u == nil:
	case u.UID == nil:
		user = fmt.Sprintf("jobs: %d", u.Waiting)
	default:
		user = fmt.Sprintf("user %s: %d", userLabel(*u.UID), u.Waiting)
	}
	name := quoteUnprintable(string(q.Node) + " " + q.Name())
	return fmt.Sprintf("%s\t%d\t%d\t%s\t%s\t%s", name, q.Running, q.Waiting, latency(q.MeanWait), latency(q.Oldest), user)
}

// userLabel returns a user id, followed by its name if this machine knows one.
func userLabel(uid uint32) string {
	label, known := userLabels.Get(uid)
	if !known {
		label = fmt.Sprint(uid)
		if u, err := userdb.System().LookupID(uid); err == nil {
			label += " (" + u.Username + ")"
		}
		userLabels.Add(uid, label)
	}
	return label
}

// userLabels spares each refresh the lookups, which can ask a directory server.
var userLabels, _ = lru.New[uint32, string](4 * monitor.MaxTopLimit)

func throughputCells(t monitor.Throughput) string {
	return fmt.Sprintf("%.1f\t%.1f\t%.0f", t.Read/1e6, t.Write/1e6, listing.Ops(t.Ops))
}

func rateCells(name string, r monitor.Rates) string {
	hit := "-"
	if r.CacheHit != nil {
		hit = fmt.Sprintf("%.0f%%", *r.CacheHit*100)
	}
	return strings.Join([]string{quoteUnprintable(name), throughputCells(r.Throughput), latency(r.P50), latency(r.P95), latency(r.P99), hit, ""}, "\t")
}

// latency keeps two significant digits.
func latency(d time.Duration) string {
	if d == 0 {
		return "-"
	}
	unit := time.Nanosecond
	for d/unit >= 100 {
		unit *= 10
	}
	return d.Round(unit).String()
}
