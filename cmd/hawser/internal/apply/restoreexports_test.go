package apply_test

import (
	"context"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/hawserfs/hawser/cmd/hawser/internal/api"
	"github.com/hawserfs/hawser/cmd/hawser/internal/apply"
	"github.com/hawserfs/hawser/cmd/hawser/internal/jobs/backup"
)

// TestRestoredExports checks that a rule that only an old cluster can have does not block the exports,
// and that a volume without its junction does not get the wider rights of the export of /.
func TestRestoredExports(t *testing.T) {
	c := startCluster(t)
	for _, test := range []struct{ dump, exports, notice string }{{
		dump: `
volumes: [{name: main}]
exports:
  - {path: /, clients: [10.0.0.1-9(rw)]}
  - {path: /main, clients: [10.0.0.5-10.0.0.9(rw), 192.0.2.1(ro)]}`,
		exports: "/main 192.0.2.1(ro)", notice: `client "10.0.0.5-10.0.0.9": ranges`,
	}, {
		dump: `
volumes: [{name: main}]
exports:
  - {path: /main, clients: ["gpu[01-16](ro)"]}`,
		exports: "/main gpu[016](ro)",
	}, {
		dump: `
volumes: [{name: main}, {name: standby}]
junctions: [{path: /standby/j, volume: main}]
exports:
  - {path: /, clients: [192.0.2.1(rw)]}
  - {path: /main, clients: [192.0.2.2(ro)]}
  - {path: /standby, clients: [192.0.2.1(ro)]}`,
		exports: "/main 192.0.2.2(ro)", notice: "the export of / to 192.0.2.1(rw) is omitted, because it would cover volume main",
	}} {
		var notices, got []string
		options := apply.RestoreOptions{Notice: func(text string) { notices = append(notices, text) }}
		r, err := apply.NewRestorer(t.Context(), c.Client, test.dump, []string{"main"}, options)
		check(t, err)
		check(t, r.ApplyExports(t.Context()))
		notices = append(notices, r.Lost()...)
		list, err := c.Exports(t.Context())
		check(t, err)
		for _, e := range list {
			got = append(append(got, e.Path), e.Clients...)
		}
		if strings.Join(got, " ") != test.exports || !strings.Contains(strings.Join(notices, "\n"), test.notice) {
			t.Errorf("%s\ngives the exports %q and the notices %q", test.dump, got, notices)
		}
	}
}

// earlierFiles returns a Restorer for a volume whose backup has no settings, and is older than the dump. earlier is the dump before it.
func (c testCluster) earlierFiles(dump, earlier string) *apply.Restorer {
	client := &api.Client{Endpoints: c.Endpoints}
	client.RestoredAccess = func(context.Context, string) (backup.Access, error) { return backup.Access{Dump: earlier}, nil }
	options := apply.RestoreOptions{Notice: func(string) {}}
	options.Saved.Backup.Time = time.Now().Add(time.Hour)
	r, err := apply.NewRestorer(c.t.Context(), client, dump, []string{"main"}, options)
	check(c.t, err)
	r.NoteRestored(api.BackupJob{Volume: "main", Last: &backup.Backup{}})
	return r
}

// TestRestoreOfAnEarlierRelease applies a dump by path to older files. It must create no directory, seal and export only what
// an earlier dump confirms, pause the rules that delete, and begin no conversion that reduces redundancy.
func TestRestoreOfAnEarlierRelease(t *testing.T) {
	c, ctx := startCluster(t), t.Context()
	c.apply("directories: [{path: /main/old}, {path: /main/new}, {path: /main/runs}, {path: /main/weak}, {path: /main/wide}]")
	r := c.earlierFiles(`
volumes: [{name: main}]
classes: [{path: /main/weak, copies: 1}, {path: /main/wide, copies: 3, unit: 4MiB}, {path: /main/gone, copies: 2}]
quotas: [{path: /main/gone, files: 9}, {path: /main/runs, files: 8}]
lifecycle: [{path: /main/gone, match: "*", keep: 1}, {path: /main/runs, match: "step-*", keep: 2}]
seals: [{path: /main/old}, {path: /main/new}]
exports: [{path: /main/old, clients: [192.0.2.1]}, {path: /main/new, clients: [192.0.2.2]}, {path: /main/gone, clients: [192.0.2.3]}]`, `
seals: [{path: /main/old}]
exports: [{path: /main/old, clients: [192.0.2.1]}, {path: /main/gone, clients: [192.0.2.3]}]`)
	check(t, r.ApplySettings(ctx, false))
	check(t, r.ApplyExports(ctx))
	check(t, r.ConvertClasses(ctx))
	dump, lost := c.dump(), strings.Join(r.Lost(), "\n")
	for _, want := range []string{"files: 8", "step-*", "seals:\n  - path: /main/old\n", "192.0.2.1", "!/main/gone", "!/main/new"} {
		if want, absent := strings.CutPrefix(want, "!"); strings.Contains(dump, want) == absent {
			t.Errorf("the presence of %q is wrong in:\n%s", want, dump)
		}
	}
	for _, want := range []string{
		"lack its directory", "older than the seal", "/main/new to 192.0.2.2", "`hawser deletions resume /main/runs`",
		"`hawser class set /main/weak copies=1 --convert`",
	} {
		if !strings.Contains(lost, want) {
			t.Errorf("the list lacks %q:\n%s", want, lost)
		}
	}
	if gone, err := c.Directory(ctx, "/main/gone"); gone != nil || err != nil {
		t.Errorf("the restore has created a directory (%v)", err)
	}
	if stops, err := c.DeletionStops(ctx); err != nil || len(stops) != 1 || !stops[0].Paused {
		t.Errorf("got %+v (%v), want a paused rule", stops, err)
	}
	if list, err := c.Conversions(ctx); err != nil || len(list) != 1 || list[0].Path != "/main/wide" {
		t.Errorf("got the conversions %+v (%v)", list, err)
	}
}

// TestLostExportWidensNoOther restores files that had a read-only export within a writable one. The dump lacks
// the inner export, so the outer one must not open for that client.
func TestLostExportWidensNoOther(t *testing.T) {
	c := startCluster(t)
	c.apply("directories: [{path: /main/records}]")
	const outer = "{path: /main, clients: [192.0.2.1(rw), 192.0.2.2(rw)]}"
	r := c.earlierFiles("exports: ["+outer+"]", "exports: ["+outer+", {path: /main/records, clients: [192.0.2.1(ro)]}]")
	check(t, r.ApplySettings(t.Context(), false))
	check(t, r.ApplyExports(t.Context()))
	list, err := c.Exports(t.Context())
	if err != nil || len(list) != 1 || !slices.Equal(list[0].Clients, []string{"192.0.2.2(rw)"}) || len(r.Lost()) != 1 {
		t.Errorf("got the exports %+v (%v), and the list %q", list, err, r.Lost())
	}
}

// TestInnerVolumeOfAnEarlierRelease restores a volume whose backup has no settings, and is older than that of the
// volume around it. It must inherit no export that the dump before it lacks. If it has lost its junction, the export
// of / must not replace the one that it had there.
func TestInnerVolumeOfAnEarlierRelease(t *testing.T) {
	const junction = "junctions: [{path: /outer/j, volume: main}]\n"
	for _, x := range []struct{ dump, earlier, lost string }{{
		dump:    junction + "exports: [{path: /outer, clients: [192.0.2.1]}]",
		earlier: junction,
		lost:    "/outer to 192.0.2.1 is omitted, because nothing shows that it applied when the backup of volume main",
	}, {
		dump:    "exports: [{path: /, clients: [192.0.2.1(rw)]}]",
		earlier: junction + "exports: [{path: /, clients: [192.0.2.1(rw)]}, {path: /outer, clients: [192.0.2.1(ro)]}]",
		lost:    "/ to 192.0.2.1(rw) is omitted, because it would cover volume main",
	}} {
		c := startCluster(t)
		c.apply("volumes: [{name: outer}]\ndirectories: [{path: /outer/j}]")
		r := c.earlierFiles(x.dump, x.earlier)
		check(t, r.ApplySettings(t.Context(), false))
		check(t, r.ApplyExports(t.Context()))
		list, err := c.Exports(t.Context())
		if lost := strings.Join(r.Lost(), "\n"); err != nil || len(list) > 0 || !strings.Contains(lost, x.lost) {
			t.Errorf("got the exports %+v (%v), and the list:\n%s", list, err, lost)
		}
	}
}

// TestRestoredInheritance restores a volume in a junction. The clients around that may get it only if both the dump
// and the time of its files say so.
func TestRestoredInheritance(t *testing.T) {
	const outer, own = "{path: /outer, clients: [192.0.2.1]}", ", {path: /main, clients: [192.0.2.2]}"
	file := func(inherit, exports string) string {
		return "junctions: [{path: /outer/j, volume: main" + inherit + "}]\nexports: [" + outer + exports + "]"
	}
	for _, x := range []struct {
		dump, earlier string
		inherits      bool
	}{
		{file(", inherit: true", own), file(", inherit: true", own), true},
		{file(", inherit: true", own), file("", own), false},
		{file("", ""), file("", own), false},
		{file("", ""), file(", inherit: false", ""), false},
		{file(", inherit: false", ""), file("", ""), false},
	} {
		c := startCluster(t)
		c.apply("volumes: [{name: outer}]\ndirectories: [{path: /outer/j}]")
		r := c.earlierFiles(x.dump, x.earlier)
		check(t, r.ApplySettings(t.Context(), false))
		check(t, r.ApplyExports(t.Context()))
		c.wantInherits(x.dump+" for the files of "+x.earlier, "main", x.inherits)
		c.wantInherits("the restore", "outer", true)
	}
}
