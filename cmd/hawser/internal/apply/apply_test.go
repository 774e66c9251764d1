package apply_test

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/hawserfs/hawser/cmd/hawser/internal/api"
	"github.com/hawserfs/hawser/cmd/hawser/internal/apply"
	"github.com/hawserfs/hawser/cmd/hawser/internal/server/node"
	"github.com/hawserfs/hawser/cmd/hawser/internal/server/nodetest"
	"github.com/hawserfs/hawser/conf"
	"github.com/hawserfs/hawser/internal/testutil/testtier"
)

type testCluster struct {
	*api.Client
	t *testing.T
}

func check(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// startCluster starts one node. It lacks the nfs role, so it never configures an address.
func startCluster(t *testing.T, changes ...func(*conf.Config)) testCluster {
	c := nodetest.Config(t, "n1", t.TempDir())
	c.Node.Roles, c.Listen.NFS = []string{"meta", "data"}, nil
	c.Raft.HeartbeatTimeout = 100 * time.Millisecond
	for _, change := range changes {
		change(&c)
	}
	check(t, c.CheckFolders())
	nodetest.Start(t, node.Start, c)
	nodetest.Form(t, api.InitRequest{Name: "test"}, c)
	return testCluster{api.Dial(c.Listen.Admin), t}
}

func (c testCluster) plan(file string) *apply.Plan {
	c.t.Helper()
	p, err := apply.NewPlan(c.t.Context(), c.Client, "f", strings.NewReader(file))
	check(c.t, err)
	return p
}

func (c testCluster) wantNoDiff(file string) {
	c.t.Helper()
	if p := c.plan(file); len(p.Changes) > 0 {
		c.t.Errorf("got %v, want no changes for:\n%s", p.Changes, file)
	}
}

func (c testCluster) apply(file string) {
	c.t.Helper()
	check(c.t, c.plan(file).Run(c.t.Context(), apply.Options{RemoveExports: true}))
	c.wantNoDiff(file)
}

func (c testCluster) dump() string {
	c.t.Helper()
	var b strings.Builder
	doc, err := apply.Dump(c.t.Context(), c.Client)
	check(c.t, err)
	check(c.t, doc.WriteYAML(&b))
	return b.String()
}

func example(t *testing.T) string {
	file, err := os.ReadFile("../../../../conf/cluster.example.yaml")
	check(t, err)
	return string(file)
}

func TestApply(t *testing.T) {
	c := startCluster(t)
	fresh := c.dump()
	check(t, c.plan(example(t)).Run(t.Context(), apply.Options{DryRun: true, RemoveExports: true}))
	if got := c.dump(); got != fresh {
		t.Fatalf("a dry run changed the cluster to:\n%s", got)
	}
	if p := c.plan(example(t)); strings.Contains(fmt.Sprint(p.Notices), "created for root") {
		t.Errorf("the example creates a directory that its user cannot write to: %q", p.Notices)
	}
	c.apply(example(t))
	applied := c.dump()
	c.wantNoDiff(applied)
	for _, want := range []string{`mode: "2770"`, "copies: 2", "readahead: 16MiB", "size: 50GB", "hourly: 24", "198.51.100.0/24(ro)", "192.0.2.52/24"} {
		if !strings.Contains(applied, want) {
			t.Errorf("the dump lacks %q:\n%s", want, applied)
		}
	}
	doc, err := apply.Dump(t.Context(), c.Client)
	check(t, err)
	asJSON, err := json.Marshal(doc)
	check(t, err)
	c.wantNoDiff(string(asJSON))
	c.wantNoDiff("{volumes: [], directories: [], classes: [], quotas: [], snapshots: [], addresses: []}")
	c.wantNoDiff("x-fast: &f {consistency: Relaxed, copies: 1}\nvolumes: [{<<: *f, name: scratch, copies: 2}]")
	c.checkInvalidFiles()
	for _, file := range []string{
		"volumes: [{name: a}, {name: main, copies: 2}]", "classes: [{path: /main, min_copies: 1}]",
		"classes: [{path: /main, consistency: relaxed}]", "snapshots: [{volume: main, hourly: 24, daily: 7}]",
	} {
		if err := c.plan(file).Run(t.Context(), apply.Options{}); !errors.Is(err, apply.ErrRisk) {
			t.Errorf("%s: got %v, want ErrRisk", file, err)
		}
	}
	if got := c.dump(); got != applied {
		t.Fatalf("refused files changed the cluster to:\n%s", got)
	}
	check(t, c.plan("volumes: [{name: main, copies: 2}]").Run(t.Context(), apply.Options{AllowRisk: true}))
	c.wantNoDiff("classes: [{path: /main, copies: 2}, {path: /main/home, copies: 3}]")
	if list, err := c.Conversions(t.Context()); err != nil || len(list) > 0 {
		t.Errorf("got conversions %v, %v; want none", list, err)
	}
}

func (c testCluster) checkInvalidFiles() {
	for _, x := range [][2]string{
		{"# nothing", "f: the file is empty"},
		{"\nvolume: []", `f:2: unknown key "volume"`},
		{"exports:", "f:1: exports must be a list"},
		{"volumes:\n\t- name: a", "f:2: invalid YAML: tab"},
		{"volumes:\n- name: a\n  name: b", `f:3: key "name" appears twice`},
		{"volumes:\n- name: a\n- name: a", "f:3: volume a is also declared at line 2"},
		{"volumes:\n- name: a\n  copies: 4\n- name: b c", "f:3: copies is \"4\": must be 1, 2 or 3\nf:4: name is"},
		{"volumes:\n- name:\u00a0a", "f:2: non-breaking space"},
		{"volumes: [{copies: 2}]", `missing key "name"`},
		{"volumes: [&a {name: a, <<: [*a, *a]}]", "merged with <<"},
		{"volumes: [{name: a, copies: 1}]\nclasses: [{path: /a/b/c, min_copies: 2}]", "f:2: min_copies=2 is more than copies=1"},
		{"classes: [{path: /main/new, ec: 4+2}]", "4+2"},
		{"classes: [{path: /mian/a, copies: 2}]", `no volume "mian"`},
		{"directories: [{path: /main/a, mode: 493}]", "must be octal"},
		{"directories: [{path: /main/.snapshot}]", "reserved"},
		{"quotas:\n- path: /main\n  size:", "f:3: size has no value"},
		{"quotas: [{path: /main, size: 1G, soft_size: 2G}]", "exceeds"},
		{"quotas: [{path: /main/a, user: 1}]", "whole volume"},
		{"quotas: [{path: /main, user: 1, group: 1}]", "only one of"},
		{"quotas: [{path: /main, each_child: yes}]", "needs a limit"},
		{"quotas: [{path: /main, each_group: yes}]", "needs a limit"},
		{"quotas: [{path: /main, each_user: yes, user: 1, files: 1}]", "only one of"},
		{"quotas: [{path: /main/a, each_user: yes, files: 1}]", "whole volume"},
		{"quotas: [{path: /main, user: 1, grace: 1d}]", "needs each_user"},
		{"quotas: [{path: /main, each_user: yes, grace: 366d}]", "at most 365d"},
		{"snapshots: [{volume: main, hourly: 1000, daily: 1000}]", "at most 1024"},
		{"exports:\n- path: /main/a\n  clients: a(rx)", `f:3: option "rx"`},
		{"addresses: [{address: 192.0.2.9}]", "no prefix length"},
		{"addresses: [{address: 192.0.2.9/24, home: n1}]", "nfs role"},
		{"addresses: [{address: 192.0.2.50/24, group: g}]", "cannot be changed"},
	} {
		c.wantRefusal(x[0], x[1])
	}
}

// TestPlanChecksMaximums fills each maximum with what exists and what a file adds, and then adds one more.
func TestPlanChecksMaximums(t *testing.T) {
	c := startCluster(t)
	c.apply(`
lifecycle: [{path: /main/old, match: "*", purge_after: 30d}]
quotas: [{path: /main/q, files: 1000}]
seals: [{path: /main/sets/old}, {path: /main/sets/old/inner}]`)
	for _, x := range []struct {
		section string
		room    int
		entry   func(i int) string
		want    string
	}{
		{"lifecycle", 255, func(i int) string { return fmt.Sprintf("{path: /main/u%d, match: '*', purge_after: 30d}", i) }, "at most 256 lifecycle rules"},
		{"seals", 1023, func(i int) string { return fmt.Sprintf("{path: /main/s%d}", i) }, "at most 1024 seals"},
		{"quotas", 31, func(i int) string { return "{files: 1000, path: /main/q" + strings.Repeat("/q", i+1) + "}" }, "more than 32 quotas"},
	} {
		file := x.section + ":\n"
		for i := range x.room {
			file += "- " + x.entry(i) + "\n"
		}
		c.plan(file)
		c.wantRefusal(file+"- "+x.entry(x.room), x.want)
	}
	c.wantRefusal("seals: [{path: /main/sets}]", "cannot nest")
	c.wantRefusal("volumes: [{name: v}]\njunctions: [{volume: v, path: /main"+strings.Repeat("/j", 65)+"}]", "64 names")
}

func (c testCluster) wantRefusal(file, want string) {
	c.t.Helper()
	if _, err := apply.NewPlan(c.t.Context(), c.Client, "f", strings.NewReader(file)); !strings.Contains(fmt.Sprint(err), want) {
		c.t.Errorf("%.200q: got %v, want %q", file, err, want)
	}
}

func TestRoundTripIsWhole(t *testing.T) {
	a, b := startCluster(t), startCluster(t)
	a.apply(`
volumes: [{name: v}]
directories: [{path: /main, user: 7}, {path: /v, mode: 1777}, {path: /main/home/alice, user: 1001}]
quotas: [{path: /main/home, each_child: true, files: 9}]
seals: [{path: /main/set}]`)
	// On another cluster, the directory and its quota exist only if the dump has them.
	check(t, a.CreateDirectory(t.Context(), api.DirectoryRequest{FilePath: api.NewFilePath("/main/home/bob"), Mode: 0o700, UID: 1002}))
	b.apply(a.dump())
	if q, err := b.Quota(t.Context(), api.QuotaRequest{Path: "/main/home/bob"}); err != nil || q.Files != 9 {
		t.Errorf("the quota of a child: got %+v, %v", q, err)
	}
	if list, err := b.Datasets(t.Context(), "main"); err != nil || len(list) != 1 || list[0].Path != "/main/set" || !apply.Protected(list[0]) {
		t.Errorf("the seals: got %+v, %v", list, err)
	}
	for dir, want := range map[string]api.Permissions{"/main": {Mode: 0o755, UID: 7}, "/v": {Mode: 0o1777}, "/main/home/bob": {Mode: 0o700, UID: 1002}} {
		if d, err := b.Directory(t.Context(), dir); err != nil || d == nil || d.Permissions != want {
			t.Errorf("%s: got %+v, %v; want %+v", dir, d, err, want)
		}
	}
	if p := b.plan("classes: [{path: /main/home/bob/run, copies: 3}]"); len(p.Notices) != 1 || !strings.Contains(p.Notices[0], "created for root") {
		t.Errorf("a directory that its user could not write to: got %q", p.Notices)
	}
}

// TestPermissionsOfDirectoryInUse closes a directory that has an entry, and opens it only with consent.
func TestPermissionsOfDirectoryInUse(t *testing.T) {
	c := startCluster(t)
	c.apply("directories: [{path: /main/hr, mode: 1755}, {path: /main/hr/list}]\nseals: [{path: /main/set}]")
	c.apply("directories: [{path: /main/hr, mode: 1750, group: 7}]")
	if d, err := c.Directory(t.Context(), "/main/hr"); err != nil || d.Permissions != (api.Permissions{Mode: 0o1750, GID: 7}) {
		t.Fatalf("got %+v, %v", d, err)
	}
	for _, change := range []string{"mode: 1751", "mode: 1770", "mode: 770", "group: 8", "user: 8"} {
		file := "directories: [{path: /main/hr, " + change + "}]"
		if err := c.plan(file).Run(t.Context(), apply.Options{}); !errors.Is(err, apply.ErrRisk) {
			t.Errorf("%s: got %v, want ErrRisk", change, err)
		}
		check(t, c.plan(file).Run(t.Context(), apply.Options{AllowRisk: true}))
		c.wantNoDiff(file)
	}
	testtier.Eventually(t, "the seal covers its directory", func() bool {
		d, err := c.Directory(t.Context(), "/main/set")
		return err == nil && d.Sealed
	})
	c.wantRefusal("directories: [{path: /main/set, mode: 700}]", "is sealed")
}

// TestOldVersionsOfTree opens the past of a directory in use only with consent. A dump names only the top of the tree.
func TestOldVersionsOfTree(t *testing.T) {
	c := startCluster(t)
	c.apply("directories: [{path: /main/team/older}]")
	const file = "classes: [{path: /main/team, old_versions: shared}]\ndirectories: [{path: /main/team/newer}]"
	if err := c.plan(file).Run(t.Context(), apply.Options{}); !errors.Is(err, apply.ErrRisk) {
		t.Errorf("got %v, want ErrRisk", err)
	}
	check(t, c.plan(file).Run(t.Context(), apply.Options{AllowRisk: true}))
	c.wantNoDiff(file)
	if roots, err := c.ClassRoots(t.Context(), "/main"); err != nil || len(roots) != 1 {
		t.Errorf("got the class roots %v, %v; want only /main/team", roots, err)
	}
	if dump := c.dump(); strings.Count(dump, "old_versions") != 1 || !strings.Contains(dump, "old_versions: shared") {
		t.Errorf("got the dump %s", dump)
	}
	c.apply("classes: [{path: /main/team, old_versions: inherit}]")
	if class, err := c.Class(t.Context(), "/main/team"); err != nil || class.OldVersions != "" {
		t.Errorf("got %+v, %v", class, err)
	}
}

// TestDefaultQuotas checks that a default is set after its exceptions, and that a dump has both, but
// does not turn a user under the default into an exception.
func TestDefaultQuotas(t *testing.T) {
	c := startCluster(t)
	const file = `
directories: [{path: /main/a, user: 7}, {path: /main/b, user: 8}, {path: /main/b/c, user: 8}]
quotas: [{path: /main, each_user: true, files: 1, grace: 90m}, {path: /main, user: 8}]`
	if changes := c.plan(file).Changes; !strings.Contains(changes[len(changes)-1].Name, "each_user") {
		t.Errorf("the last change is %v", changes[len(changes)-1])
	}
	c.apply(file)
	check(t, c.CreateDirectory(t.Context(), api.DirectoryRequest{FilePath: api.NewFilePath("/main/d"), Mode: 0o700, UID: 9}))
	if list, err := c.Quotas(t.Context(), "/main"); err != nil || !list[len(list)-1].Inherited {
		t.Fatalf("got %+v, %v; want user 9 under the default", list, err)
	}
	dump := c.dump()
	c.wantNoDiff(dump)
	_, quotas, _ := strings.Cut(strings.Join(strings.Fields(dump), " "), "quotas: ")
	if want := "- path: /main each_user: true files: 1 grace: 1h30m - path: /main user: 8"; !strings.HasPrefix(quotas, want) || strings.Contains(quotas, "user: 9") {
		t.Errorf("got the dump:\n%s", dump)
	}
	c.apply("quotas: [{path: /main, each_user: true, files: 1}]")
	if q, err := c.Quota(t.Context(), api.QuotaRequest{Path: "/main", Kind: api.QuotaEachUser}); err != nil || q.Grace != 0 {
		t.Errorf("without the key grace: got %+v, %v", q, err)
	}
}

// TestCopyWithInterruptions applies one cluster's dump to another, one change at a time.
func TestCopyWithInterruptions(t *testing.T) {
	testtier.FullOnly(t)
	a, b := startCluster(t), startCluster(t)
	a.apply(example(t))
	a.apply(`
volumes: [{name: "007", unit: 4 MiB}, {name: "null"}]
directories: [{path: /main/p/alice, mode: 700}]
classes: [{path: "/main/p/a: #b\n ", copies: 3}, {path: /main/p, copies: 1}, {path: &latin1 !!binary L21haW4v6Q==, copies: 2}]
quotas: [{path: /main/p, each_child: true, files: 9}, {path: *latin1, size: 1234567}]
exports: [{path: *latin1, clients: "*"}]`)
	a.wantNoDiff("classes: [{path: /main/p/alice, copies: 1}]\nquotas: [{path: /main/p/alice, files: 9}]")
	file := a.dump()
	a.wantNoDiff(file)
	for range b.plan(file).Changes {
		ctx, cancel := context.WithCancel(t.Context())
		err := b.plan(file).Run(ctx, apply.Options{RemoveExports: true, Progress: func(done int) {
			if done == 1 {
				cancel()
			}
		}})
		if cancel(); !errors.Is(err, context.Canceled) {
			check(t, err)
		}
	}
	if got := b.dump(); got != file {
		t.Errorf("got:\n%s\nwant:\n%s", got, file)
	}
}

// TestUnlistedExportsStay applies a file that omits an export. Without consent, neither a dry run nor a run may pass.
func TestUnlistedExportsStay(t *testing.T) {
	c := startCluster(t)
	c.apply("exports: [{path: /main/a, clients: 192.0.2.1}]")
	before := c.dump()
	const file = "exports: [{path: /main/b, clients: 192.0.2.2}]"
	for _, o := range []apply.Options{{}, {DryRun: true}, {AllowRisk: true}} {
		if err := c.plan(file).Run(t.Context(), o); !errors.Is(err, apply.ErrUnlistedExports) || c.dump() != before {
			t.Errorf("%+v: got %v, and the cluster is now:\n%s", o, err, c.dump())
		}
	}
	c.apply(file)
}

func TestExportsAreNotOverwritten(t *testing.T) {
	testtier.FullOnly(t)
	c := startCluster(t)
	stale := c.plan("exports: []")
	c.apply("volumes: [{name: v}]\nexports: [{path: /v, clients: 192.0.2.1}]")
	if err := stale.Run(t.Context(), apply.Options{RemoveExports: true}); !strings.Contains(fmt.Sprint(err), "have changed") {
		t.Errorf("a stale plan: got %v, want a refusal", err)
	}
	_, err := c.DeleteVolume(t.Context(), api.VolumeRequest{Volume: "v"})
	check(t, err)
	c.wantNoDiff(c.dump())
	c.apply("volumes: [{name: v}]")
	_, err = apply.NewPlan(t.Context(), c.Client, "f", strings.NewReader("exports: [{path: /v, clients: 192.0.2.1}, {path: /main, clients: 192.0.2.1}]"))
	if !strings.Contains(fmt.Sprint(err), "moved or deleted") {
		t.Errorf("another directory at an exported path: got %v, want a refusal", err)
	}
}

func TestRetention(t *testing.T) {
	old := api.VolumeSnapshots{Snapshots: []api.Snapshot{{Period: "daily"}, {Period: "daily"}, {Period: "daily", Deleting: true}, {Period: "manual"}}}
	for _, x := range []struct {
		from, to       uint16
		risky, refused bool
	}{{7, 9, false, false}, {7, 2, true, false}, {7, 0, true, false}, {7, 1, false, true}, {0, 1, false, true}, {0, 3, false, false}, {1, 1, false, false}} {
		old.Schedule.Daily = x.from
		if risk, err := apply.RetentionRisk(old, api.SnapshotSchedule{Daily: x.to}); (risk != "") != x.risky || (err != nil) != x.refused {
			t.Errorf("%+v: got %q, %v", x, risk, err)
		}
	}
}

func TestErasureCodeRisk(t *testing.T) {
	for codes, want := range map[[2]string]bool{{"none", "4+2"}: false, {"none", "4+1"}: true, {"8+3", "none"}: true, {"4+2", "none"}: false} {
		if got := apply.ClassRisk(api.Class{Copies: 3, Code: codes[0]}, api.Class{Copies: 3, Code: codes[1]}); (got != "") != want {
			t.Errorf("%v: got %q, want a risk: %v", codes, got, want)
		}
	}
}
