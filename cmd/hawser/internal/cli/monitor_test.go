package cli

import (
	"context"
	"encoding/json"
	"errors"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"
	"unicode/utf8"

	"github.com/hawserfs/hawser/cmd/hawser/internal/observe/listing"
	"github.com/hawserfs/hawser/cmd/hawser/internal/parts/eventlog"
	"github.com/hawserfs/hawser/cmd/hawser/internal/parts/monitor"
)

func TestMonitorNamesStayText(t *testing.T) {
	render := func(name string) string {
		var w strings.Builder
		writeTop(&w, monitor.Top{Clients: []monitor.TopClient{{Names: []string{name}}}, Files: []monitor.TopFile{{Path: name}}}, 1)
		writeListing(&w, listing.Clients(monitor.Clients{Clients: []monitor.Client{{Names: []string{name}}}}))
		page := monitor.Events{Events: []eventlog.Event{{Fields: []eventlog.Field{{Name: "path", Value: name}}}}}
		(&eventPrinter{out: &w}).print(page)
		(&eventPrinter{out: &w, json: true}).print(page)
		start, decoded := w.Len(), ""
		err := writeJSON(&w, name)
		if err := errors.Join(err, json.Unmarshal([]byte(w.String()[start:]), &decoded)); err != nil || decoded != name && utf8.ValidString(name) {
			t.Errorf("JSON turned %q into %q: %v", name, decoded, err)
		}
		return w.String()
	}
	plain := render("データ")
	if strings.Count(plain, "データ") != 6 {
		t.Errorf("a printable name was changed:\n%s", plain)
	}
	for _, bad := range []string{"\x1b", "\r", "\n", "\t", "\x7f", "\u009b", "\u202e", "\u2066", "\xff"} {
		if got := render("a" + bad + "b"); strings.Count(got, bad) != strings.Count(plain, bad) {
			t.Errorf("%q reaches the terminal: %q", bad, got)
		}
	}
}

// TestTopNamesFullQueues prints a queue that a user fills, and one of background work with a hostile name.
// Each row must have its figures and its user, and stay text.
func TestTopNamesFullQueues(t *testing.T) {
	var w strings.Builder
	writeTop(&w, monitor.Top{Queues: []monitor.TopQueue{{
		Node: "n1", Direction: monitor.Reads, Kind: "store", ID: "3", Running: 64, Waiting: 900,
		MeanWait: time.Second, Oldest: 2 * time.Second, Busiest: &monitor.QueueUser{UID: new(uint32(987654)), Waiting: 890},
	}, {ID: "\x1b", Busiest: &monitor.QueueUser{Waiting: 2}}}}, 5)
	got := strings.Join(strings.Fields(w.String()), " ")
	hasRows := strings.Contains(got, "n1 read store 3 64 900 1s 2s user 987654: 890") && strings.HasSuffix(got, "jobs: 2")
	if !hasRows || strings.Contains(got, "\x1b") {
		t.Errorf("got\n%s", &w)
	}
}

func TestTopFitsTheTerminal(t *testing.T) {
	got := fitTop(monitor.Top{Nodes: make([]monitor.TopNode, 3), Clients: make([]monitor.TopClient, 50), Files: make([]monitor.TopFile, 50)}, 23)
	if strings.Count(got, "\n") != 23 || !strings.Contains(got, "CLIENT (44 more)") {
		t.Errorf("want 23 lines with 6 clients, got\n%s", got)
	}
}

func TestParseSince(t *testing.T) {
	now := time.Date(2026, 1, 31, 2, 0, 0, 0, time.FixedZone("", 3600))
	for _, text := range []string{"2h", "2026-01-31", "2026-01-31 00:00", "2026-01-31T00:00:00", "2026-01-30T23:00:00.000Z"} {
		if got, err := parseSince(text, now); err != nil || now.Sub(got) != 2*time.Hour {
			t.Errorf("%q: got %v, %v; want two hours ago", text, got, err)
		}
	}
	for _, text := range []string{"-2h", "yesterday", "2026-02-30"} {
		if _, err := parseSince(text, now); err == nil {
			t.Errorf("%q was accepted", text)
		}
	}
}

func TestFollowOutlastsARestart(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithTimeout(t.Context(), 4500*time.Millisecond)
		defer cancel()
		var w strings.Builder
		calls := 0
		(&eventPrinter{out: &w, notes: &w}).follow(ctx, func() (page monitor.Events, _ error) {
			if calls++; calls <= 2 {
				return page, errors.New("refused")
			}
			page.Events, page.Missing = []eventlog.Event{{Message: "started"}}, []monitor.Missing{{Node: "n3"}}
			return page, nil
		})
		s := w.String()
		if got := []int{strings.Count(s, "refused"), strings.Count(s, "n3"), strings.Count(s, "started")}; !slices.Equal(got, []int{1, 1, 2}) {
			t.Errorf("want each warning once and both events, got\n%s", s)
		}
	})
}
