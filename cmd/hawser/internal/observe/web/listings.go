package web

import (
	"cmp"
	"context"
	"fmt"
	"strings"
	"time"

	"github.com/dustin/go-humanize"

	"github.com/hawserfs/hawser/cmd/hawser/internal/api"
	"github.com/hawserfs/hawser/cmd/hawser/internal/parts/monitor"
	"github.com/hawserfs/hawser/internal/runner"
)

// A listing is a section of the page that is one table of plain text.
type listing struct {
	ID, Title string
	Command   string // lists all rows
	Columns   []string
	feed      feed[table[[]string]]
}

// Reading is for the template.
func (l *listing) Reading() reading[table[[]string]] { return l.feed.read() }

func newListing[T any](title, command, columns string, fetch func(context.Context) ([]T, error), row func(T) []string) *listing {
	l := &listing{ID: strings.ToLower(title), Title: title, Command: command, Columns: strings.Split(columns, ", ")}
	l.feed.interval = slowInterval
	l.feed.query = func(ctx context.Context) (table[[]string], error) {
		list, err := fetch(ctx)
		rows := make([][]string, len(list))
		for i, x := range list {
			rows[i] = row(x)
		}
		return tableOf(rows), err
	}
	return l
}

func newListings(s *api.Endpoints) []*listing {
	snapshots := func(ctx context.Context) ([]api.VolumeSnapshots, error) { return s.Snapshots(ctx, "") }
	backups := func(ctx context.Context) ([]api.BackupJob, error) { return s.BackupJobs(ctx, "") }
	// Each volume has several jobs that are usually idle, and would hide the others.
	jobs := func(ctx context.Context) (active []monitor.Job, _ error) {
		list, err := s.Jobs(ctx)
		for _, j := range list.Jobs {
			if j.State != runner.Idle && j.State != runner.Done {
				active = append(active, j)
			}
		}
		return active, err
	}
	return []*listing{
		newListing("Snapshots", "snapshot list", "Volume, Snapshots, Newest, Data held, Schedule", snapshots, snapshotRow),
		newListing("Backups", "backup status", "Volume, Job, Location, State, Lag, Error", backups, func(j api.BackupJob) []string {
			return []string{j.Volume, j.Type, j.Location, string(j.State), j.Lag.Round(time.Second).String(), j.Error}
		}),
		newListing("Remotes", "remote list", "Name, Location, State", s.Remotes, func(r api.Remote) []string {
			return []string{r.Name, r.URL, cmp.Or(r.Problem, "ok")}
		}),
		newListing("Exports", "export list", "Path, Clients, Problem", s.Exports, func(e api.Export) []string {
			return []string{e.Path, strings.Join(e.Clients, " "), e.Problem}
		}),
		newListing("Jobs", "jobs", "Subject, Job, Node, State, Progress, Last error", jobs, func(j monitor.Job) []string {
			return []string{j.Subject, j.Name, string(j.Node), string(j.State), j.Progress, j.Error}
		}),
	}
}

func snapshotRow(v api.VolumeSnapshots) []string {
	var newest api.Snapshot
	for _, s := range v.Snapshots {
		if s.Created.After(newest.Created) {
			newest = s
		}
	}
	schedule := "none"
	if s := v.Schedule; s.Total() > 0 {
		schedule = fmt.Sprintf("%d hourly, %d daily, %d weekly, %d monthly", s.Hourly, s.Daily, s.Weekly, s.Monthly)
	}
	return []string{v.Volume, fmt.Sprint(len(v.Snapshots)), newest.Name, humanize.IBytes(v.HeldData), schedule}
}
