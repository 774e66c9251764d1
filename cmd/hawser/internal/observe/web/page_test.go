package web

import (
	"context"
	"errors"
	"fmt"
	"net/netip"
	"regexp"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/member"
	"github.com/hawserfs/hawser/cmd/hawser/internal/api"
	"github.com/hawserfs/hawser/cmd/hawser/internal/jobs/backup"
	"github.com/hawserfs/hawser/cmd/hawser/internal/observe/history"
	"github.com/hawserfs/hawser/cmd/hawser/internal/observe/listing"
	"github.com/hawserfs/hawser/cmd/hawser/internal/parts/eventlog"
	"github.com/hawserfs/hawser/cmd/hawser/internal/parts/monitor"
	"github.com/hawserfs/hawser/datastore/repair"
	"github.com/hawserfs/hawser/internal/problem"
	"github.com/hawserfs/hawser/internal/runner"
)

const hostile = "<script>x</script>\u202e\x1b\xff"

// A fakeSource has a row for every table, with hostile text wherever a user can choose it.
type fakeSource struct {
	noQuorum, noStatus     atomic.Bool
	statusCalls, lockCalls atomic.Int32
	locks, moreDisks       int
}

func (f *fakeSource) endpoints() *api.Endpoints {
	var e api.Endpoints
	e.Bind(f)
	return &e
}

func (f *fakeSource) Status(context.Context) (api.Status, error) {
	f.statusCalls.Add(1)
	if f.noStatus.Load() {
		return api.Status{}, errors.New("no socket")
	}
	c := member.Status{
		Self: "n1", Member: true, Name: hostile, Groups: []member.GroupStatus{{Leader: "n1"}},
		Nodes:      []member.NodeStatus{{ID: "n1", State: "up", Rack: hostile, Draining: true}},
		Stores:     []member.StoreStatus{{Node: "n1", State: "up", Path: hostile, Capacity: 100, Free: 27}},
		Volumes:    []member.VolumeStatus{{Name: hostile, Code: "4+2", Capacity: 66, Available: 11}},
		Identities: []member.IdentityStatus{{Address: "192.0.2.1/24", Node: "n1"}},
	}
	for i := range f.moreDisks { // 25 to a node, and the last one is down
		disk := member.StoreStatus{ID: cluster.StoreID(i + 1), Node: cluster.NodeID(fmt.Sprintf("node%02d", i/25)), State: "up", Path: fmt.Sprint("/disk/", i%25)}
		if i == f.moreDisks-1 {
			disk.State = "down"
		}
		c.Stores = append(c.Stores, disk)
	}
	if f.noQuorum.Load() {
		c.Groups[0].Leader = ""
		c.Report(problem.NoLeader.New("0", "group 0 has no leader: detail"))
	}
	return api.Status{Cluster: c, Notices: []string{"`" + hostile + "`"}}, nil
}

func (*fakeSource) Top(context.Context, monitor.TopQuery) (monitor.Top, error) {
	r := monitor.Rates{Read: 25e5, P99: 1500 * time.Microsecond, CacheHit: new(0.42)}
	return monitor.Top{
		Nodes: []monitor.TopNode{{Node: "n1", Rates: r}}, Clients: []monitor.TopClient{{Names: []string{hostile}, Rates: r}},
		Files: []monitor.TopFile{{Path: hostile}, {Volume: "v", Inode: 9}}, Missing: []monitor.Missing{{Node: "n2", Error: hostile}},
		Users: []monitor.TopUser{{UID: 1007, Client: netip.MustParseAddr("192.0.2.7"), Rates: r}},
		Queues: []monitor.TopQueue{
			{ID: hostile, Busiest: &monitor.QueueUser{UID: new(uint32(0)), Waiting: 890}},
			{Busiest: &monitor.QueueUser{Waiting: 7}},
			{},
		},
	}, nil
}

func (*fakeSource) History(context.Context, time.Time) (monitor.History, error) {
	return monitor.History{}, nil
}

func (*fakeSource) Events(context.Context, eventlog.Query) (e monitor.Events, _ error) {
	e.Events = []eventlog.Event{{Message: hostile, Fields: []eventlog.Field{{Name: hostile, Value: hostile}}}}
	return e, nil
}

func (*fakeSource) RepairStatus(context.Context) ([]api.VolumeRepair, error) {
	return []api.VolumeRepair{{Volume: hostile, Error: hostile}, {Status: repair.Status{
		Moves: []repair.MoveStatus{{Bytes: 100, AllBytes: 300, Rate: 10}}, Waits: []repair.WaitStatus{{Bytes: 100}},
	}}}, nil
}

func (*fakeSource) Clients(context.Context) (monitor.Clients, error) {
	return monitor.Clients{Clients: []monitor.Client{{Names: []string{hostile}, Idle: new(time.Minute)}, {}}}, nil
}

func (*fakeSource) Snapshots(context.Context, string) ([]api.VolumeSnapshots, error) {
	return []api.VolumeSnapshots{{Snapshots: []api.Snapshot{{Name: "nightly", Created: time.Now()}}}}, nil
}

func (*fakeSource) BackupJobs(context.Context, string) ([]api.BackupJob, error) {
	return []api.BackupJob{{Location: "vault:daily", Error: hostile}}, nil
}

func (*fakeSource) Remotes(context.Context) ([]api.Remote, error) {
	return []api.Remote{{URL: "s3://lake", Problem: hostile}}, nil
}

func (*fakeSource) Exports(context.Context) ([]api.Export, error) {
	return []api.Export{{Path: hostile, Clients: []string{"gpu(rw)"}}, {
		Path:    "/main/projects/astrophysics/simulations/checkpoints/experiment",
		Clients: []string{"10.0.0.0/24(rw,no_root_squash,insecure,total_bandwidth=2GiB,total_user_bandwidth=500MiB)"},
	}}, nil
}

func (*fakeSource) Jobs(context.Context) (monitor.Jobs, error) {
	return monitor.Jobs{Jobs: []monitor.Job{{Name: "packing", State: runner.Retrying, Error: hostile}}}, nil
}

func (*fakeSource) Quotas(context.Context, string) ([]api.Quota, error) {
	return []api.Quota{{Path: hostile, Kind: api.QuotaUser, Size: 100, SoftSize: 50, Files: 100, SoftFiles: 50, UsedFiles: 61}, {Path: "/main/" + strings.Repeat("x", 250)}}, nil
}

func (f *fakeSource) Locks(ctx context.Context, _ string) (api.LockList, error) {
	f.lockCalls.Add(1)
	if f.noQuorum.Load() {
		<-ctx.Done()
	}
	lock := api.Lock{Name: hostile, Path: hostile, Start: 10, Length: 10}
	return api.LockList{Locks: slices.Repeat([]api.Lock{lock}, f.locks)}, ctx.Err()
}

func wantPage(t *testing.T, p *Page, parts ...string) string {
	t.Helper()
	rendered, err := p.render()
	if err != nil {
		t.Fatal(err)
	}
	html := strings.ReplaceAll(string(rendered), "<wbr>", "")
	for _, part := range parts {
		if !strings.Contains(html, part) {
			t.Errorf("the page lacks %q", part)
		}
	}
	return html
}

func TestPageShowsBoundedText(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := NewPage((&fakeSource{locks: 5000}).endpoints(), history.NewSpace())
		defer p.Close()
		html := wantPage(t, p, "All is well", `&lt;script&gt;x&lt;/script&gt;\u202e\x1b`, "192.0.2.1/24", "11 B <small>of 66 B", "73%", "61%", "42%",
			"1007<small>mostly on 192.0.2.7", "2.5 MB/s", "1.5 ms", "inode 9 in /v", "100 B of 400 B", "hawser locks list",
			"nightly", "vault:daily", "s3://lake", "gpu(rw)", "packing", "user 0: 890", "jobs: 7")
		for _, raw := range []string{"<script>", "\u202e", "\x1b", "\xff"} {
			if strings.Contains(html, raw) {
				t.Errorf("the page contains %q", raw)
			}
		}
		if got := strings.Count(html, "10-19"); got != maxSampleRows {
			t.Errorf("got %d locks, want %d", got, maxSampleRows)
		}
		if got := len([]rune(text(strings.Repeat("é", 4096)))); got != maxTextRunes+1 {
			t.Errorf("a long name has %d characters, want %d", got, maxTextRunes+1)
		}
	})
}

// TestPageListsManyDisks checks that 300 disks all have a row, that a longer table says that it ends, and that a disk that is down comes first.
func TestPageListsManyDisks(t *testing.T) {
	for disks, want := range map[int]int{300: 300, maxRows + 1: maxRows} {
		synctest.Test(t, func(t *testing.T) {
			p := NewPage((&fakeSource{moreDisks: disks - 1}).endpoints(), history.NewSpace())
			defer p.Close()
			html := wantPage(t, p)
			rows := strings.Split(html, "</b> on n")[1:]
			if len(rows) != want {
				t.Fatalf("%d disks have %d rows, want %d", disks, len(rows), want)
			}
			if !strings.Contains(rows[0], ">down<") {
				t.Errorf("the first row is %s", rows[0])
			}
			if cut := strings.Contains(html, "run <code>hawser disk list"); cut != (disks > want) {
				t.Errorf("%d disks: the page says that rows are missing: %v", disks, cut)
			}
		})
	}
}

// TestHeaderOmitsTheDefaultName checks that the header does not read "Hawser hawser", and shows any other name.
func TestHeaderOmitsTheDefaultName(t *testing.T) {
	for name, want := range map[string]string{"hawser": "", "lab": "lab"} {
		if got := overviewOf(api.Status{Cluster: member.Status{Name: name}}, nil).Name; got != want {
			t.Errorf("cluster %s: got %q, want %q", name, got, want)
		}
	}
}

// TestPieces checks where lines may break in paths and export rules, which the cases mark with a bar.
func TestPieces(t *testing.T) {
	for _, want := range []string{
		"", "/", "/main/|été/|x", "s3://|lake/|run1/", "10.0.0.0/24(rw,|pnfs) gpu(ro,|sec=krb5)", "in /main, 1,000 files",
		"/" + strings.Repeat("x", maxWordBytes-1) + "|" + strings.Repeat("é", maxWordBytes/2) + "|xx",
	} {
		if got := strings.Join(pieces(strings.ReplaceAll(want, "|", "")), "|"); got != want {
			t.Errorf("got %q, want %q", got, want)
		}
	}
}

// TestUnknownIsNotZero gives each section a figure that is unknown, or a warning that its command prints.
func TestUnknownIsNotZero(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		missing := []monitor.Missing{{Node: "n2", Error: "refused"}}
		e := new(fakeSource).endpoints()
		e.Status = func(context.Context) (api.Status, error) {
			return api.Status{Risks: []string{"the scrub is off"}, Cluster: member.Status{
				Member: true, Groups: []member.GroupStatus{{Leader: "n1"}, {ID: 1}}, Volumes: []member.VolumeStatus{{ID: 1, Name: "main"}, {ID: 2, Name: "empty"}},
				Nodes:  []member.NodeStatus{{ID: "n1", State: "up", Slow: true}},
				Stores: []member.StoreStatus{{State: "up", Capacity: 1024}, {State: "down", Capacity: 1024, Free: 512}, {ID: 3, State: "up", Capacity: 1 << 60, Free: 1 << 60}},
			}}, nil
		}
		e.Top = func(context.Context, monitor.TopQuery) (monitor.Top, error) {
			return monitor.Top{Nodes: []monitor.TopNode{{Node: "n1"}}, Total: monitor.Rates{Read: 1.798e6}, Missing: missing, Untracked: 7}, nil
		}
		e.Clients = func(context.Context) (monitor.Clients, error) { return monitor.Clients{Missing: missing}, nil }
		e.Jobs = func(context.Context) (monitor.Jobs, error) {
			return monitor.Jobs{Jobs: []monitor.Job{{State: runner.Idle, Error: "no space"}}, Missing: missing}, nil
		}
		e.Events = func(context.Context, eventlog.Query) (monitor.Events, error) {
			return monitor.Events{Missing: missing}, nil
		}
		e.BackupJobs = func(context.Context, string) ([]api.BackupJob, error) {
			return []api.BackupJob{{State: backup.Retrying, Error: "access denied", Omits: []string{"home"}}}, nil
		}
		e.Quotas = func(context.Context, string) ([]api.Quota, error) {
			return []api.Quota{{Path: "/main", Kind: api.QuotaEachUser, Size: 1024, State: api.QuotaOK}}, nil
		}
		e.RepairStatus = func(context.Context) ([]api.VolumeRepair, error) {
			return []api.VolumeRepair{{Lacking: []string{"3 blobs lack a copy"}, BalancingPaused: true}}, nil
		}
		e.Snapshots = func(context.Context, string) ([]api.VolumeSnapshots, error) {
			v := api.VolumeSnapshots{Volume: "main", Omits: []string{"home"}, Snapshots: []api.Snapshot{{Name: "gone", Created: time.Now(), Deleting: true}}}
			v.Schedule.Daily = 1
			return []api.VolumeSnapshots{v}, nil
		}
		e.Exports = func(context.Context) ([]api.Export, error) {
			return []api.Export{{Path: "/", Notice: "not enforced"}}, nil
		}
		e.Locks = func(context.Context, string) (api.LockList, error) { return api.LockList{}, errors.New("no leader") }
		p := NewPage(e, history.NewSpace())
		defer p.Close()
		wantPage(t, p)
		time.Sleep(pageLifetime)
		page := wantPage(t, p, `<span class="pill bad">retrying`)
		const warning = "no report from node n2: refused"
		wantSections(t, page, map[string][]string{
			"health": {"Risk: the scrub is off"}, "activity": {warning, "Read ≥ 1.8 MB/s Write – Requests per second –"}, "capacity": {"some disks are not up", "the size of disk 3"},
			"volumes": {"no leader", "!healthy", "!0 B"}, "nodes": {"up, slow"}, "disks": {"up - - 1.0 KiB -", "!0 B", "!%", "!EiB"},
			"quotas": {"/main each-user - - 1.0 KiB", "!0%", "!no quotas"}, "repair": {"3 blobs lack a copy", "Balancing is paused", "only if another is free"},
			"snapshots": {"main 0 -", "/main: the scheduled snapshots omit"}, "exports": {"/: not enforced"},
			"backups": {"as of 00:00:00 UTC", "retrying - -", "access denied", "omit", "!0s"}, "jobs": {warning, "no space"},
			"clients": {warning, "!no clients"}, "events": {warning, "!No events"}, "queues": {warning, "!Nothing waits"},
			"files": {warning, "that answered report none", "!No requests"}, "users": {warning},
			"busiest": {warning, "7 requests are missing"}, "locks": {"Unavailable: no leader", "!no locks"},
		})
	})
}

// wantSections checks the text of each section, given by its id. A text that begins with "!" must be absent.
func wantSections(t *testing.T, page string, want map[string][]string) {
	t.Helper()
	tag := regexp.MustCompile(`<[^>]*>`)
	for id, texts := range want {
		_, section, _ := strings.Cut(page, `<section id="`+id+`"`)
		section, _, _ = strings.Cut(section, "</section>")
		section = strings.Join(strings.Fields(tag.ReplaceAllString(section, " ")), " ")
		for _, text := range texts {
			if text, absent := strings.CutPrefix(text, "!"); strings.Contains(section, text) == absent {
				t.Errorf("the section %s has %q: %v\n%s", id, text, absent, section)
			}
		}
	}
}

func TestPageOfNodeWithoutCluster(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		e := new(fakeSource).endpoints()
		e.Status = func(context.Context) (api.Status, error) { return api.Status{}, nil }
		p := NewPage(e, history.NewSpace())
		defer p.Close()
		wantSections(t, wantPage(t, p), map[string][]string{"activity": {"Healthy nodes –"}})
	})
}

// TestOldListIsNotEmpty checks that a list which was empty does not say so once it cannot be read.
func TestOldListIsNotEmpty(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var f fakeSource
		p := NewPage(f.endpoints(), history.NewSpace())
		defer p.Close()
		wantSections(t, wantPage(t, p), map[string][]string{"locks": {"no locks"}})
		f.noQuorum.Store(true)
		time.Sleep(slowInterval + staleAfter)
		wantSections(t, wantPage(t, p), map[string][]string{"locks": {"Not updated", "!no locks"}, "volumes": {"Without a quorum"}})
	})
}

func TestGraceEndsInUTC(t *testing.T) {
	until := time.Date(2030, 1, 2, 3, 0, 0, 0, time.FixedZone("east", 9*60*60))
	for _, got := range []string{listing.Grace(until), fmt.Sprint(quotaSheet([]api.Quota{{GraceUntil: until}}).Rows)} {
		if want := "until 2030-01-01 18:00:00 UTC"; !strings.Contains(got, want) {
			t.Errorf("%q lacks %q", got, want)
		}
	}
}

// TestSpans marks the commands of a message with braces.
func TestSpans(t *testing.T) {
	for message, want := range map[string]string{
		"`a b`, then (`c`) or `d` `e`.": "{a b}, then ({c}) or {d} {e}.",
		"/main/a`b`c: run `hawser df`":  "/main/a`b`c: run {hawser df}",
		"/main/`a: run `hawser df`":     "/main/`a: run {hawser df}",
	} {
		got := ""
		for _, s := range spans(message) {
			if s.Code {
				s.Text = "{" + s.Text + "}"
			}
			got += s.Text
		}
		if got != want {
			t.Errorf("got %q, want %q", got, want)
		}
	}
}

func TestBrowsersShareQueries(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var f fakeSource
		p := NewPage(f.endpoints(), history.NewSpace())
		defer p.Close()
		for range 1000 {
			wantPage(t, p)
			time.Sleep(3 * pageLifetime / 1000)
		}
		time.Sleep(time.Hour) // no browser, no queries
		if status, locks := f.statusCalls.Load(), f.lockCalls.Load(); status != 3 || locks != 1 {
			t.Errorf("got %d status and %d lock queries, want 3 and 1", status, locks)
		}
	})
}

func TestPageMarksOldData(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := fakeSource{locks: 1}
		p := NewPage(f.endpoints(), history.NewSpace())
		defer p.Close()
		wantPage(t, p, "All is well")
		f.noStatus.Store(true)
		time.Sleep(pageLifetime)
		wantPage(t, p, "Health is unknown", "Not updated for 4s: no socket")

		f.noStatus.Store(false)
		f.noQuorum.Store(true)
		for range 2 {
			time.Sleep(slowInterval + staleAfter)
			wantPage(t, p, "Critical", "<strong>group 0 has no leader: detail", "no report from n2", "Restore the quorum",
				`detail</strong> <a href="docs/recovery.md#quorum-is-lost">Runbook</a>`,
				"last known states", "has not answered", "10-19", "2.5 MB/s")
		}
		if got := f.lockCalls.Load(); got != 2 {
			t.Errorf("got %d lock queries, want 2: a blocked one must not be repeated", got)
		}
		f.noQuorum.Store(false)
		time.Sleep(queryTimeout)
		if strings.Contains(wantPage(t, p, "All is well"), "Not updated") {
			t.Error("the page is still stale after the quorum returned")
		}
	})
}

func TestTimeline(t *testing.T) {
	const step = 10 * time.Second
	start := time.Unix(1e9, 0)
	read := func(i time.Duration, v float64) []monitor.Point {
		return []monitor.Point{{Time: start.Add(i * step), Read: v}}
	}
	var tl timeline
	both := monitor.History{Step: step, Nodes: []monitor.NodeHistory{{Node: "a", Points: read(0, 1)}, {Node: "b", Points: read(0, 2)}}}
	tl.add(both, start)
	tl.add(both, start) // queries overlap
	now := start.Add(25 * time.Second)
	tl.add(monitor.History{Step: step, Nodes: []monitor.NodeHistory{{Node: "a", Points: read(2, 5)}}, Missing: []monitor.Missing{{Node: "b"}}}, now)
	got, partial := chartSpecs[0].lines[0].values(tl.window(now), tl.nodes)
	if len(got) != 25 || !slices.Equal(got[21:], []float64{gap, 3, gap, gap}) || !slices.Equal(partial[21:], []float64{gap, gap, gap, 5}) {
		t.Errorf("got %v and %v, want four minutes that end in 3, a gap and an incomplete 5", got, partial)
	}
	if got, partial := chartSpecs[0].lines[1].values(tl.window(now), tl.nodes); got[22] != 0 || got[24] != gap || partial[24] != gap {
		t.Errorf("got the writes %v and %v, want a zero only where every node has measured it", got, partial)
	}
	now = start.Add(time.Hour + 15*time.Second)
	tl.add(monitor.History{Step: step}, now)
	if !tl.since.IsZero() {
		t.Error("the next query would skip points of the node that is back")
	}
	if len(tl.points) != 1 || len(tl.window(now)) != 361 {
		t.Errorf("after an hour: got %d points in %d steps, want 1 in 361", len(tl.points), len(tl.window(now)))
	}
	if list, err := drawCharts(tl.window(now), []cluster.NodeID{"a", "b"}, step); err != nil || len(list) != len(chartSpecs) {
		t.Errorf("charts with few or no values: got %d, %v", len(list), err)
	}
}
