package node

import (
	"bytes"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cmd/hawser/internal/api"
	"github.com/hawserfs/hawser/cmd/hawser/internal/jobs/migrate/source"
	"github.com/hawserfs/hawser/cmd/hawser/internal/parts/monitor"
	"github.com/hawserfs/hawser/conf"
	"github.com/hawserfs/hawser/internal/problem"
	"github.com/hawserfs/hawser/internal/testutil/testtier"
	"github.com/hawserfs/hawser/nfsd/client"
	"github.com/hawserfs/hawser/nfsd/proto"
)

func (n *testNode) beginMigration(req api.MigrationRequest, path string) {
	n.t.Helper()
	req.FilePath = api.NewFilePath(path)
	if _, err := n.BeginMigration(within(n.t), req); err != nil {
		n.t.Fatal(err)
	}
}

// migrate runs a pass to its end, and returns it with its report.
func (n *testNode) migrate(req api.MigrationRequest, path string) (m api.Migration, report []string) {
	n.t.Helper()
	n.beginMigration(req, path)
	eventually(n.t, "the migration ends", func() bool {
		m, _ = n.Migration(n.t.Context(), path)
		return m.State != "" && m.State != api.MigrationRunning && m.State != api.MigrationRetrying
	})
	if _, err := n.MigrationReport(within(n.t), api.MigrationRef{FilePath: m.FilePath}, func(f api.MigrationFinding) {
		report = append(report, fmt.Sprint(f.Kind, " ", f.Exact()))
	}); err != nil || m.State != api.MigrationDone {
		n.t.Fatalf("the migration is %+v, with the report %q: %v", m, report, err)
	}
	return m, report
}

// localState describes a local directory and its entries. Any write changes a ctime in the result.
func localState(t *testing.T, dir string) (state []string) {
	t.Helper()
	err := filepath.Walk(dir, func(name string, info fs.FileInfo, err error) error {
		if err == nil {
			state = append(state, fmt.Sprint(name, " ", info.Mode(), info.Size(), info.Sys().(*syscall.Stat_t).Ctim))
		}
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
	return state
}

// servedState is localState for a directory that the node serves. It holds the change attributes.
func (n *testNode) servedState(path string) (state []string) {
	n.t.Helper()
	n.use(func(c *client.Client) {
		dir, walkErr := c.Walk(within(n.t), path)
		a, attrErr := c.Getattr(within(n.t), dir, proto.AttrChange)
		entries, listErr := c.ReadAllDir(within(n.t), dir, proto.AttrChange)
		if err := errors.Join(walkErr, attrErr, listErr); err != nil {
			n.t.Fatal(err)
		}
		state = append(state, fmt.Sprint(". ", a.Change))
		for _, e := range entries {
			state = append(state, fmt.Sprint(e.Name, " ", e.Attrs.Change))
		}
	})
	return state
}

// TestMigrationCopiesParents migrates a public directory that a private one protects, and then that copy over NFS.
// The parents that each migration creates must protect it too, also if the server does not export the source's parents.
func TestMigrationCopiesParents(t *testing.T) {
	if os.Geteuid() != 0 {
		testtier.Missing(t, "root")
	}
	home := filepath.Join(t.TempDir(), "home")
	ana, data := home+"/ana", home+"/ana/data"
	if err := errors.Join(os.MkdirAll(data, 0o755), os.Chmod(home, 0o711), os.Chmod(ana, 0o750), os.Chown(ana, 1001, 300)); err != nil {
		t.Fatal(err)
	}
	c := config(t, "n1")
	c.Migrate.Directories = []string{data}
	n := startSingle(t, c, api.Class{})
	n.serving()
	local := api.MigrationRequest{Source: data}
	if err := local.Users.Add("1001:2001"); err != nil {
		t.Fatal(err)
	}
	n.migrate(local, "/main/home/ana/data")
	n.migrate(api.MigrationRequest{Source: "nfs://" + n.conf.Listen.NFS[0] + "/main/home/ana/data"}, "/main/again/ana/data")
	export := func(path, client string) {
		req := api.ExportRequest{Action: api.ExportApply, Exports: []api.Export{{Path: path, Clients: []string{client}}}}
		if _, err := n.Backend().ChangeExports(within(t), req); err != nil {
			t.Fatal(err)
		}
	}
	const anyone = "*(rw,no_root_squash,insecure)"
	export("/main/home/ana/data", anyone)
	n.migrate(api.MigrationRequest{Source: "nfs://" + n.conf.Listen.NFS[0] + "/main/home/ana/data", Version: "3"}, "/main/hidden/ana/data")
	export("/", anyone)
	n.use(func(c *client.Client) {
		for path, want := range map[string]string{
			"/main/home": "711 0:0", "/main/home/ana": "750 2001:300", "/main/again": "711 0:0", "/main/again/ana": "750 2001:300",
			"/main/hidden": "700 0:0", "/main/hidden/ana": "700 0:0",
		} {
			fh, walkErr := c.Walk(within(t), path)
			a, attrErr := c.Getattr(within(t), fh, proto.AttrMode, proto.AttrOwner, proto.AttrOwnerGroup)
			if err := errors.Join(walkErr, attrErr); err != nil {
				t.Fatal(err)
			}
			if got := fmt.Sprintf("%o %v:%v", a.Mode, a.Owner, a.OwnerGroup); got != want {
				t.Errorf("%s: got %s, want %s", path, got, want)
			}
		}
	})
}

// TestMigration copies a directory that only one node has, and then that copy over each version of NFS.
// The copies must be complete, and no pass may write to its source.
func TestMigration(t *testing.T) {
	testtier.Slow(t)
	dir := t.TempDir()
	want := map[string][]byte{"tiny": content(1, 10), "caf\xe9": content(2, 40<<10), "large": content(3, 4<<20+5)}
	for name, data := range want {
		if err := os.WriteFile(filepath.Join(dir, name), data, 0o640); err != nil {
			t.Fatal(err)
		}
	}
	if err := errors.Join(os.Link(dir+"/large", dir+"/link"), os.Symlink("tiny", dir+"/symlink"), os.Mkdir(dir+"/empty", 0o700)); err != nil {
		t.Fatal(err)
	}
	x := startCluster(t, 3, func(i int, c *conf.Config) {
		if i == 2 {
			c.Migrate.Directories = []string{dir}
		}
	})
	for _, n := range x.nodes {
		n.serving()
	}
	n := x.nodes[0]
	check := func(path string) {
		t.Helper()
		x.nodes[1].use(func(c *client.Client) {
			for name, data := range want {
				if !bytes.Equal(get(t, c, path+"/"+name), data) {
					t.Errorf("%s/%q has other contents", path, name)
				}
			}
			fh, _ := c.Walk(t.Context(), path+"/link")
			if a, err := c.Getattr(t.Context(), fh); a.Numlinks != 2 || a.Mode != 0o640 {
				t.Errorf("%s/link is %+v: %v", path, a, err)
			}
		})
	}

	local := api.MigrationRequest{Source: dir, FilePath: api.NewFilePath("/main/local")}
	if _, err := n.BeginMigration(within(t), local); !errors.Is(err, cluster.EPERM) {
		t.Errorf("from a directory that n1 may not read: %v", err)
	}
	local.Node = "n3"
	before := localState(t, dir)
	n.migrate(local, "/main/local")
	if after := localState(t, dir); !slices.Equal(after, before) {
		t.Errorf("the local source went from %q to %q", before, after)
	}
	check("/main/local")
	eventually(t, "`hawser jobs` names the migration by its path", func() bool {
		list, _ := n.Jobs(t.Context())
		return slices.ContainsFunc(list.Jobs, func(j monitor.Job) bool { return j.Name == "migrate /main/local" })
	})

	before = n.servedState("/main/local")
	for _, version := range source.Versions {
		remote := api.MigrationRequest{
			Source: "nfs://" + n.conf.Listen.NFS[0] + "/main/local", Version: version,
			Verify: true, Parallel: 1,
		}
		m, report := n.migrate(remote, "/main/v"+version)
		if check(m.Path); m.Files != 5 || m.Verified != m.Bytes || (version == "4.2") != (report == nil) {
			t.Errorf("the migration is %+v, with the report %q", m, report)
		}
	}
	if after := n.servedState("/main/local"); !slices.Equal(after, before) {
		t.Errorf("the NFS source went from %q to %q", before, after)
	}

	// The source contains the destination.
	whole := api.MigrationRequest{Source: "nfs://" + n.conf.Listen.NFS[0] + "/main/local"}
	if _, report := n.migrate(whole, "/main/local/self"); !slices.Equal(report, []string{"skipped /main/local/self/self"}) {
		t.Errorf("the report of a copy into its source is %q", report)
	}

	// A migration whose node has stopped is a health problem.
	local.Node, local.Rate, local.Verify = "", 1, true
	n.beginMigration(local, "/main/local")
	x.nodes[2].stop()
	eventually(t, "health names the migration", func() bool {
		st, _ := n.Status(t.Context())
		return st.Cluster.Details.Has(problem.JobFailing) && strings.Contains(fmt.Sprint(st.Cluster.Details), "waits for node n3")
	})
	x.nodes[2] = start(t, x.confs[2])
	if m, err := n.CancelMigration(within(t), api.MigrationRef{FilePath: local.FilePath}); m.State != api.MigrationCancelled {
		t.Errorf("after a cancellation, the migration is %+v: %v", m, err)
	}
	x.clean(n)
}
