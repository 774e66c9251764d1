package cli

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/hawserfs/hawser/cmd/hawser/internal/api"
	"github.com/hawserfs/hawser/cmd/hawser/internal/observe/listing"
	"github.com/hawserfs/hawser/cmd/hawser/internal/parts/audit"
	"github.com/hawserfs/hawser/cmd/hawser/internal/parts/eventlog"
	"github.com/hawserfs/hawser/cmd/hawser/internal/parts/monitor"
	"github.com/hawserfs/hawser/internal/event"
	"github.com/hawserfs/hawser/internal/parse"
	"github.com/hawserfs/hawser/internal/wait"
)

func eventsCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use: "events", Short: "List failures, failovers, slow operations and changes", Args: cobra.NoArgs,
		Long: "List the latest events of all nodes, oldest first. It needs no quorum, and includes the events of\n" +
			"nodes that are down. With --follow, -o json prints one event per line.",
		Example: "  hawser events\n  hawser events --since 2h --kind node,failover\n  hawser events --follow --kind slow",
	}
	var q eventlog.Query
	cmd.Flags().IntVar(&q.Limit, "limit", api.DefaultEventLimit, fmt.Sprint("events to list, up to ", eventlog.Keep))
	since := cmd.Flags().String("since", "", "an age such as 2h, or a time such as '2026-01-31 14:00'")
	kinds := cmd.Flags().StringSlice("kind", nil, "only these kinds: "+listing.Names(event.Kinds()))
	follow := cmd.Flags().BoolP("follow", "f", false, "keep printing new events")
	return withJSON(action(cmd, shortTimeout, func(_ context.Context, c *call) (err error) {
		if q.Since, err = parseSince(*since, time.Now()); err != nil {
			return err
		}
		for _, kind := range *kinds {
			q.Kinds = append(q.Kinds, event.Kind(strings.TrimSpace(kind)))
		}
		fetch := func() (page monitor.Events, err error) {
			err = c.bounded(func(ctx context.Context) error {
				if page, err = c.Events(ctx, q); err == nil {
					q.After, q.Limit = page.Cursor, eventlog.Keep
				}
				return err
			})
			return page, err
		}
		page, err := fetch()
		p := eventPrinter{out: cmd.OutOrStdout(), notes: cmd.ErrOrStderr(), json: wantsJSON(cmd)}
		switch {
		case err != nil:
			return err
		case *follow:
			p.print(page)
			p.follow(cmd.Context(), fetch)
			return nil
		}
		return printResult(cmd, page, func(w io.Writer) {
			if p.print(page); len(page.Events) == 0 {
				fmt.Fprintln(w, "no events")
			}
		})
	}))
}

// parseSince reads an age or a time, which is in now's zone unless it names one.
func parseSince(text string, now time.Time) (time.Time, error) {
	if text == "" {
		return time.Time{}, nil
	}
	if age, err := parse.Duration(text); err == nil && age >= 0 {
		return now.Add(-age), nil
	}
	for _, layout := range []string{time.DateTime + "Z07:00", time.DateTime, "2006-01-02 15:04", time.DateOnly} {
		if t, err := time.ParseInLocation(layout, strings.Replace(text, "T", " ", 1), now.Location()); err == nil {
			return t, nil
		}
	}
	return time.Time{}, fmt.Errorf("--since %q: use an age such as 2h, or a time such as '2026-01-31 14:00'", text)
}

// An eventPrinter writes successive pages, and reports a missing node once.
type eventPrinter struct {
	out, notes io.Writer
	json       bool

	nodeWidth int
	missing   []monitor.Missing
}

// follow prints new events until ctx ends. It outlasts a restart of the server.
func (p *eventPrinter) follow(ctx context.Context, fetch func() (monitor.Events, error)) {
	for failing := false; wait.Sleep(ctx, time.Second); {
		page, err := fetch()
		if err == nil {
			p.print(page)
		} else if !failing && ctx.Err() == nil {
			fmt.Fprintln(p.notes, "retrying:", err)
		}
		failing = err != nil
	}
}

func (p *eventPrinter) print(page monitor.Events) {
	if page.Truncated {
		fmt.Fprintf(p.notes, "only the latest %d events are shown: use --limit or --kind\n", len(page.Events))
	}
	for node := range page.Cursor {
		p.nodeWidth = max(p.nodeWidth, len(node))
	}
	for _, e := range page.Events {
		fmt.Fprintln(p.out, audit.Printable(p.format(e)))
	}
	if !slices.EqualFunc(p.missing, page.Missing, func(a, b monitor.Missing) bool { return a.Node == b.Node }) {
		writeEach(p.notes, "warning:", listing.Missing(page.Missing))
	}
	p.missing = page.Missing
}

func (p *eventPrinter) format(e eventlog.Event) string {
	if p.json {
		line, _ := json.Marshal(e) // it was decoded from JSON
		return string(line)
	}
	e = e.ForPeople()
	var line strings.Builder
	line.WriteString(fmt.Sprintf("%s  %-*s  %-5s  %-9s  %s ", e.Time.Local().Format(time.DateTime), p.nodeWidth, e.Node, e.Level, e.Kind, e.Message))
	for _, f := range e.Fields {
		if f.Value == "" || strings.Contains(f.Value, " ") {
			f.Value = strconv.Quote(f.Value)
		}
		line.WriteString(" " + f.Name + "=" + f.Value)
	}
	return strings.TrimSpace(line.String())
}
