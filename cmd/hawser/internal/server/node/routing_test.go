package node

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cmd/hawser/internal/api"
	"github.com/hawserfs/hawser/cmd/hawser/internal/jobs/backup"
	"github.com/hawserfs/hawser/conf"
	"github.com/hawserfs/hawser/nfsd/client"
	"github.com/hawserfs/hawser/nfsd/proto"
)

// TestAdminAcrossPools administers the volume of a pool, through a junction, from a node of
// another pool. It then stops that pool.
func TestAdminAcrossPools(t *testing.T) {
	t.Parallel()
	backups := t.TempDir()
	nodes, confs := startNodes(t, 4, func(i int, c *conf.Config) {
		if c.Backup.Directories = []string{backups}; i == 3 {
			c.Node.Pool = "far"
		}
	})
	near, far, ctx := nodes[0], nodes[3], within(t)
	must := func(_ any, err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	refused := func(want string) func(any, error) {
		return func(_ any, err error) {
			t.Helper()
			if err == nil || !strings.Contains(err.Error(), want) {
				t.Errorf("got %v, want an error with %q", err, want)
			}
		}
	}
	refused(`no pool "nowhere"`)(near.CreateVolume(ctx, api.Volume{Name: "v", Pool: "nowhere"}))
	if v, err := near.CreateVolume(ctx, api.Volume{Name: "v", Pool: "far"}); err != nil || v.Pool != "far" {
		t.Fatalf("got %+v, %v", v, err)
	}
	eventually(t, "every node shows both volumes and no problem", func() bool {
		return !slices.ContainsFunc(nodes, func(n *testNode) bool {
			s, err := n.Status(ctx)
			c := s.Cluster
			return err != nil || len(c.Problems) > 0 || len(s.Pools) != 2 || len(c.Groups) != 3 || len(c.Volumes) != 2 ||
				c.Volumes[0].Sets.Healthy < 4 || c.Volumes[1].Sets.Healthy < 4
		})
	})
	for i, want := range []string{"[0 1]", "[0 1]", "[0 1]", "[0 2]"} {
		entries, err := os.ReadDir(filepath.Join(confs[i].Node.Data, "groups"))
		var groups []string
		for _, e := range entries {
			groups = append(groups, e.Name())
		}
		if fmt.Sprint(groups) != want {
			t.Errorf("node n%d has the groups %v (%v), want %s", i+1, groups, err, want)
		}
	}

	must(nil, far.CreateDirectory(ctx, api.DirectoryRequest{FilePath: api.NewFilePath("/main/j")}))
	must(far.AddJunction(ctx, api.JunctionRequest{FilePath: api.NewFilePath("/main/j"), Volume: "v"}))
	must(nil, near.CreateDirectory(ctx, api.DirectoryRequest{FilePath: api.NewFilePath("/main/j/d"), Mode: 0o777}))
	local := api.MigrationRequest{
		FilePath: api.NewFilePath("/main/j/m"),
		Source:   backups,
	}
	refused("only a node that serves volume v")(near.BeginMigration(ctx, local))
	near.use(func(c *client.Client) { writeFiles(t, c, "/main") })
	far.use(func(c *client.Client) {
		dir, err := c.Walk(ctx, "/v/d")
		must(nil, err)
		put(t, c, dir, "large", content(1, 9<<20))
		f, err := c.CreateFile(ctx, dir, "locked", 0o644)
		must(nil, err)
		must(nil, f.Lock(ctx, "owner", client.Range{Type: proto.WriteLt, Length: 9}))
		locks, err := near.Locks(ctx, "")
		if err != nil || len(locks.Locks) != 1 || locks.Locks[0].Path != "/v/d/locked" {
			t.Fatalf("got the locks %+v, %v", locks, err)
		}
		must(near.BreakLock(ctx, locks.Locks[0].ID))
		must(nil, f.Close(ctx))
	})
	if q, err := near.SetQuota(ctx, api.QuotaRequest{Path: "/main/j/d", Files: new(uint64(9))}); err != nil || q.Path != "/main/j/d" {
		t.Errorf("got %+v, %v", q, err)
	}
	if list, err := near.Quotas(ctx, ""); err != nil || len(list) != 1 || list[0].Path != "/v/d" {
		t.Errorf("got the quotas %+v, %v", list, err)
	}
	must(near.ChangeExports(ctx, api.ExportRequest{Action: api.ExportAdd, Exports: []api.Export{{Path: "/main/j/d", Clients: []string{"192.0.2.1(ro)"}}}}))
	if list, err := near.Exports(ctx); err != nil || len(list) != 2 || list[1].Path != "/main/j/d" || list[1].Problem != "" {
		t.Errorf("got the exports %+v, %v", list, err)
	}
	if results, err := near.Warm(ctx, api.WarmRequest{Path: "/main/j/d"}, func(api.WarmResult) {}); err != nil || len(results) != 1 || results[0].Node != "n4" || results[0].Error != "" {
		t.Errorf("warm: got %+v, %v", results, err)
	}
	if sum := near.clean(); sum.Volumes != 2 || sum.Replicas != 4+3+1 {
		t.Errorf("check: got %+v, want both volumes and each replica once", sum)
	}

	ctx = within(t) // one deadline is too short for the whole test under the race detector
	await := func(j api.BackupJob, err error) {
		t.Helper()
		must(nil, err)
		eventually(t, "the job is done", func() bool {
			jobs, _ := near.BackupJobs(ctx, "")
			return slices.ContainsFunc(jobs, func(x api.BackupJob) bool { return x.Type == j.Type && x.State == backup.Done })
		})
	}
	await(near.CreateBackup(ctx, api.CreateBackupRequest{Volume: "/main/j", Location: backups}))
	await(far.VerifyBackups(ctx, api.BackupRequest{Location: backups}))

	// The restore creates its volume in the pool that has three nodes.
	await(far.RestoreBackup(ctx, api.BackupRequest{Location: backups, Volume: "restored"}))
	if f, err := far.File(ctx, "/restored/d/large", false); err != nil || f.Size != 9<<20 || len(far.member.Volumes()) != 1 {
		t.Errorf("the restored file: got %+v, %v", f, err)
	}

	// Only the other pool knows that it needs this store.
	file, err := near.File(ctx, "/main/j/d/large", false)
	must(nil, err)
	i := slices.IndexFunc(file.Blobs[0].Copies, func(c api.FileCopy) bool { return c.Node != "n4" })
	store := file.Blobs[0].Copies[i].Store
	refused("volume v:")(near.RemoveDisk(ctx, api.DiskRequest{Store: store}))
	refused("group 2 would lose quorum")(near.RemoveNode(ctx, api.NodeRequest{Node: "n4"}))

	holder := nodes[slices.IndexFunc(nodes, func(n *testNode) bool { return n.storeOf() == store })]
	// The store may also have copies that repair has moved elsewhere, which no scrub restores.
	loseCopy := func(key cluster.BlobKey) (restored func() bool) {
		t.Helper()
		d := holder.disks.All()[0]
		must(d.Stat(key))
		must(nil, d.Delete(ctx, []cluster.BlobKey{key}))
		return func() bool {
			_, err := d.Stat(key)
			return err == nil
		}
	}
	restored := loseCopy(cluster.BlobKey{Group: 2, Blob: blobIDs(far, "/v/d/large")[0]})
	if sum := far.scrubCompletely(api.ScrubRequest{Store: store}, 0); !restored() {
		t.Errorf("scrub did not restore the copy of another pool's volume: %+v", sum)
	}
	ctx = within(t)
	holder.use(func(c *client.Client) {
		dir, err := c.Walk(ctx, "/main")
		must(nil, err)
		put(t, c, dir, "local", bytes.Repeat([]byte{1}, 1<<20)) // a node writes to its own store
	})

	far.stop()
	kept, restored := holder.blobsOf(2), loseCopy(cluster.BlobKey{Group: 1, Blob: blobIDs(holder, "/main/local")[0]})
	if sum := near.scrubCompletely(api.ScrubRequest{Store: store}, 1); !restored() || holder.blobsOf(2) != kept {
		t.Errorf("without a pool, scrub must repair the others and keep its copies: %+v", sum)
	}
	var missing string
	partial := api.AllowPartial(ctx, func(reason string) { missing = reason })
	if list, err := near.Volumes(partial); err != nil || len(list) != 2 || !strings.Contains(missing, "pool far") {
		t.Errorf("got the volumes %+v without %q, %v", list, missing, err)
	}
	near.awaitProblem("the state of the volumes [v] is unknown")
	refused("pool far")(near.SafeToStop(partial, "n2"))
	refused("pool far")(near.RemoveDisk(partial, api.DiskRequest{Store: store}))
	refused("pool far")(near.RemoveNode(partial, api.NodeRequest{Node: "n4"}))
	refused("pool far")(nil, near.DrainNode(partial, api.NodeRequest{Node: "n2"}))
	if _, err := near.Directory(ctx, "/main/j/d"); !errors.Is(err, cluster.EAGAIN) {
		t.Errorf("a directory of the lost pool: got %v, want EAGAIN", err)
	}
	must(near.SetClass(ctx, api.Class{Path: "/main", Consistency: "relaxed"}))
}

// Verify and prune record their jobs in the oldest volume, unless its pool is down.
func TestBackupMaintenanceWithoutAPool(t *testing.T) {
	t.Parallel()
	backups := t.TempDir()
	nodes, _ := startNodes(t, 3, func(i int, c *conf.Config) {
		c.Backup.Directories, c.Node.Pool = []string{backups}, []string{"a", "b", "b"}[i]
	})
	b, ctx := nodes[1], within(t)
	if _, err := b.CreateVolume(ctx, api.Volume{Name: "v", Pool: "b"}); err != nil {
		t.Fatal(err)
	}
	await := func(j api.BackupJob, err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
		eventually(t, "the job is done", func() bool {
			jobs, _ := b.BackupJobs(ctx, "v")
			return slices.ContainsFunc(jobs, func(x api.BackupJob) bool { return x.Type == j.Type && x.State == backup.Done })
		})
	}
	await(b.CreateBackup(ctx, api.CreateBackupRequest{Volume: "v", Location: backups}))
	nodes[0].stop()
	req := api.BackupRequest{Location: backups}
	await(b.VerifyBackups(ctx, req))
	req.Keep = 1
	await(b.PruneBackups(ctx, req))
}
