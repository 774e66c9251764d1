package node

import (
	"bytes"
	"errors"
	"testing"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm/volume"
	"github.com/hawserfs/hawser/cmd/hawser/internal/api"
	"github.com/hawserfs/hawser/conf"
	"github.com/hawserfs/hawser/internal/testutil/testtier"
	"github.com/hawserfs/hawser/nfsd/client"
)

// TestRollBackVolume rolls a volume's root back through one node, and reads it through another.
func TestRollBackVolume(t *testing.T) {
	testtier.FullOnly(t)
	t.Parallel()
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	x := startCluster(t, 3, func(_ int, c *conf.Config) { seldomDown(c) })
	admin, n := x.nodes[1], x.nodes[0]
	admin.serving()
	n.use(func(c *client.Client) { writeFiles(t, c, "main") })
	_, err := admin.CreateSnapshot(within(t), api.SnapshotRequest{Volume: "main", Name: "s"})
	must(err)
	v, err := n.member.Volume(1)
	must(err)
	must(v.Commit(within(t), volume.Remove{Dir: cluster.RootIno, Name: "large"}))
	n.use(func(c *client.Client) {
		root, err := c.Walk(within(t), "main")
		must(err)
		put(t, c, root, "new", []byte("new"))
	})

	req := api.RollbackRequest{FilePath: api.NewFilePath("/main/new"), Snapshot: "s"}
	if _, err := admin.PreviewRollback(within(t), req); !errors.Is(err, cluster.ENOTDIR) {
		t.Errorf("preview of a file: got %v, want ENOTDIR", err)
	}
	req.Path = "main"
	var announced string
	r, err := admin.RollBack(within(t), req, func(p api.RollbackProgress) { announced = p.Undo })
	if must(err); r.Removed != 1 || r.Restored != 1 || r.Undo == "" || r.Undo != announced {
		t.Errorf("got %+v after the announcement of %q", r, announced)
	}
	n.use(func(c *client.Client) {
		readFiles(t, c, "main")
		if _, err := c.Walk(within(t), "main/new"); err == nil {
			t.Error("the new file still exists")
		}
	})
	req.Snapshot = r.Undo
	_, err = admin.RollBack(within(t), req, func(api.RollbackProgress) {})
	must(err)
	n.use(func(c *client.Client) {
		if !bytes.Equal(get(t, c, "main/new"), []byte("new")) {
			t.Error("the undo did not restore the new file")
		}
	})
}
