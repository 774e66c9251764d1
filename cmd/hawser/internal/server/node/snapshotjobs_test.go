package node

import (
	"errors"
	"path/filepath"
	"slices"
	"testing"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm/volume"
	"github.com/hawserfs/hawser/cluster/member"
	"github.com/hawserfs/hawser/cmd/hawser/internal/api"
	"github.com/hawserfs/hawser/cmd/hawser/internal/cli/offline"
	"github.com/hawserfs/hawser/conf"
	"github.com/hawserfs/hawser/internal/testutil/testtier"
	"github.com/hawserfs/hawser/nfsd/client"
	"github.com/hawserfs/hawser/vfs/packing"
	"github.com/hawserfs/hawser/vfs/recoding"
)

// TestSnapshotOutlivesFilesAndNodes follows data that only a scheduled snapshot holds
// through scrub, export, recovery from one node, restore and deletion.
func TestSnapshotOutlivesFilesAndNodes(t *testing.T) {
	testtier.FullOnly(t)
	t.Parallel()
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	open := func(n *testNode) *member.Volume {
		v, err := n.member.Volume(1)
		must(err)
		must(v.Sync(within(t)))
		return v
	}
	x := startCluster(t, 3, func(_ int, c *conf.Config) { seldomDown(c) })
	n, c := x.nodes[0], x.confs[0]
	n.use(func(c *client.Client) { writeFiles(t, c, "main") })
	v := open(n)
	must(v.Commit(within(t), volume.SetSnapshotSchedule{Schedule: volume.SnapshotSchedule{Weekly: 2}}))
	eventually(t, "the schedule takes a snapshot", func() bool { return len(v.View().Snapshots()) > 0 })
	snap := v.View().Snapshots()[0]

	x.whole(n)
	blobs := blobIDs(n, "/main/large")
	n.lose("/main/large")
	for name := range files {
		must(v.Commit(within(t), volume.Remove{Dir: cluster.RootIno, Name: name}))
	}
	eventually(t, "the files are reaped", func() bool { return v.View().Usage().Inodes == 1 })
	if got := v.View().SnapshotSpace(); got.Data+got.Metadata < uint64(files["large"]) {
		t.Fatalf("the snapshot holds only %+v", got)
	}
	for _, id := range blobs {
		form, _ := recoding.View{View: v.View()}.Form(id)
		b, _ := packing.View{View: v.View()}.Blob(id)
		if !slices.Contains(form.Classes, v.Class()) || !b.Fixed {
			t.Errorf("recoding sees blob %v with classes %v, and packing as %+v", id, form.Classes, b)
		}
	}
	n.scrubNow(api.ScrubRequest{})
	x.clean(n)
	for _, n := range x.nodes {
		n.stop()
	}

	req := offline.ExportRequest{Volume: "main", Snapshot: "none", To: t.TempDir(), Data: []string{c.Node.Data}, Disks: c.Node.Disks}
	if _, err := offline.Export(within(t), req, func(string) {}, func(string) {}); !errors.Is(err, cluster.ENOENT) {
		t.Errorf("export of an unknown snapshot: %v", err)
	}
	req.Snapshot = snap.Name
	exported(t, req)
	for name, size := range files {
		wantFile(t, filepath.Join(req.To, name), content(uint64(size), size))
	}

	must(offline.Recover(within(t), c, goOn))
	n = start(t, c)
	n.serving()
	v = open(n)
	id, err := v.BeginRestore(within(t), volume.BeginRestore{Snapshot: snap.ID, Source: cluster.RootIno, Dir: cluster.RootIno, Name: "back"})
	must(err)
	eventually(t, "the restore ends", func() bool {
		r, _ := v.View().Restore(id)
		return r.State != volume.Restoring
	})
	must(v.Commit(within(t), volume.SetSnapshotSchedule{}))
	for _, s := range v.View().Snapshots() {
		must(v.Commit(within(t), volume.DeleteSnapshot{ID: s.ID}))
	}
	eventually(t, "the space is freed", func() bool { return v.View().SnapshotSpace() == volume.SnapshotSpace{} })
	n.use(func(c *client.Client) { readFiles(t, c, "main/back") })
}
