package web

import (
	"cmp"
	"context"
	"fmt"
	"strings"

	"github.com/dustin/go-humanize"

	"github.com/hawserfs/hawser/cmd/hawser/internal/api"
	"github.com/hawserfs/hawser/cmd/hawser/internal/observe/listing"
	"github.com/hawserfs/hawser/cmd/hawser/internal/parts/monitor"
)

// A list is a section of the page that shows the table of a command.
type list struct {
	ID, Title string
	Command   string
	Half      bool // it is narrow enough to share a row
	feed      feed[sheet]
}

// Reading is for the template.
func (l *list) Reading() reading[sheet] { return l.feed.read() }

// A sheet has the first rows of a command's table.
type sheet struct {
	listing.Table
	More   bool
	Meters []*float64 // for a further column; nil for a row without a limit
}

func sheetOf(t listing.Table, limit int) sheet {
	first := firstRows(t.Rows, limit)
	t.Rows = first.Rows
	return sheet{Table: t, More: first.More}
}

func newList[T any](title, command string, fetch func(context.Context) (T, error), arrange func(T) sheet) *list {
	l := &list{ID: strings.ToLower(title), Title: title, Command: command}
	l.feed.interval = slowInterval
	l.feed.query = func(ctx context.Context) (sheet, error) {
		result, err := fetch(ctx)
		return arrange(result), err
	}
	return l
}

func (l *list) half() *list {
	l.Half = true
	return l
}

// unsorted returns a function that arranges a result as its command does.
func unsorted[T any](tabulate func(T) listing.Table, limit int) func(T) sheet {
	return func(result T) sheet { return sheetOf(tabulate(result), limit) }
}

// everywhere returns a query for all paths or volumes.
func everywhere[T any](fetch func(context.Context, string) (T, error)) func(context.Context) (T, error) {
	return func(ctx context.Context) (T, error) { return fetch(ctx, "") }
}

func newLists(s *api.Endpoints) []*list {
	return []*list{
		newList("Quotas", "quota list", everywhere(s.Quotas), quotaSheet),
		newList("Snapshots", "snapshot list", everywhere(s.Snapshots), unsorted(snapshotTable, maxRows)).half(),
		newList("Exports", "export list", s.Exports, unsorted(exportTable, maxRows)).half(),
		newList("Backups", "backup status", everywhere(s.BackupJobs), unsorted(listing.Backups, maxRows)),
		newList("Remotes", "remote list", s.Remotes, unsorted(listing.Remotes, maxRows)),
		newList("Jobs", "jobs", s.Jobs, func(list monitor.Jobs) sheet { return sheetOf(listing.Jobs(list, false), maxRows) }),
		newList("Clients", "clients", s.Clients, func(list monitor.Clients) sheet {
			rank(list.Clients, func(c monitor.Client) uint64 { return c.Load() })
			return sheetOf(listing.Clients(list), maxRows)
		}),
		newList("Locks", "locks list", everywhere(s.Locks), unsorted(listing.Locks, maxSampleRows)),
	}
}

// quotaSheet begins with the quotas that are exceeded or nearly full.
func quotaSheet(quotas []api.Quota) sheet {
	fullness := func(q api.Quota) float64 { // of the nearest limit
		return max(ratio(q.UsedBytes, cmp.Or(q.Size, q.SoftSize)), ratio(q.UsedFiles, cmp.Or(q.Files, q.SoftFiles)))
	}
	rank(quotas, func(q api.Quota) float64 {
		if q.State != api.QuotaOK {
			return fullness(q) + 1
		}
		return fullness(q)
	})
	s := sheetOf(listing.Quotas(quotas), maxRows)
	s.Meters = make([]*float64, len(s.Rows))
	for i, q := range quotas[:len(s.Rows)] {
		limited := cmp.Or(q.Size, q.SoftSize, q.Files, q.SoftFiles) > 0
		if limited && q.Kind.HasUsage() && !q.Counting {
			s.Meters[i] = new(fullness(q))
		}
	}
	return s
}

// snapshotTable has a row for each volume. The command has one for each snapshot.
func snapshotTable(volumes []api.VolumeSnapshots) listing.Table {
	t := listing.Table{Columns: []string{"VOLUME", "SNAPSHOTS", "NEWEST", "DATA HELD", "SCHEDULE"}}
	for _, v := range volumes {
		count, newest := 0, api.Snapshot{Name: listing.Unknown}
		for _, s := range v.Snapshots {
			if s.Deleting {
				continue
			}
			count++
			if s.Created.After(newest.Created) {
				newest = s
			}
		}
		schedule := "none"
		if v.Schedule.Total() > 0 {
			schedule = listing.Schedule(v.Schedule)
		}
		t.Rows = append(t.Rows, []string{v.Volume, fmt.Sprint(count), newest.Name, humanize.IBytes(v.HeldData), schedule})
		for _, note := range listing.SnapshotNotes(v) {
			t.Notes = append(t.Notes, "/"+v.Volume+": "+note)
		}
	}
	return t
}

// exportTable has a row for each line of the command, whose format is that of /etc/exports.
func exportTable(exports []api.Export) listing.Table {
	t := listing.Table{Columns: []string{"PATH", "CLIENTS"}, None: "nothing is exported"}
	for _, e := range exports {
		t.Rows = append(t.Rows, []string{e.Exact(), strings.Join(e.Clients, " ")})
		for _, note := range []string{e.Problem, e.Notice} {
			if note != "" {
				t.Notes = append(t.Notes, e.Exact()+": "+note)
			}
		}
	}
	return t
}
