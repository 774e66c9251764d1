package node

import (
	"bytes"
	"testing"
	"time"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm/volume"
	"github.com/hawserfs/hawser/cmd/hawser/internal/api"
	"github.com/hawserfs/hawser/conf"
	"github.com/hawserfs/hawser/internal/testutil/testtier"
	"github.com/hawserfs/hawser/nfsd/client"
)

// Data that a snapshot shares with a live file follows that file's class, without a second
// copy. A deleted file keeps its last class.
func TestConversionWithSnapshot(t *testing.T) {
	testtier.FullOnly(t)
	t.Parallel()
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	x := startCluster(t, 3, func(_ int, c *conf.Config) {
		seldomDown(c)
		c.EC.Every = 100 * time.Millisecond
	})
	const size = 400_000
	n, names := x.nodes[0], []string{"shared", "deleted"}
	n.use(func(c *client.Client) {
		root, err := c.Walk(within(t), "/main")
		must(err)
		for i, name := range names {
			put(t, c, root, name, content(uint64(i), size))
		}
	})
	x.whole(n)
	v, err := n.member.Volume(1)
	must(err)
	snap, err := v.CreateSnapshot(within(t), "s")
	must(err)
	must(v.Commit(within(t), volume.Remove{Dir: cluster.RootIno, Name: "deleted"}))
	eventually(t, "the file is reaped", func() bool { return v.View().Usage().Inodes == 2 })
	_, err = n.SetClass(within(t), api.Class{Path: "/main", Code: "2+1", Convert: true})
	must(err)
	n.converted(t, "/main")
	n.becomes(t, "/main/shared", "2+1")
	if got := v.View().SnapshotSpace().Data; got != size {
		t.Errorf("the snapshot holds %d bytes, want the deleted file's %d", got, size)
	}

	id, err := v.BeginRestore(within(t), volume.BeginRestore{Snapshot: snap, Source: cluster.RootIno, Dir: cluster.RootIno, Name: "back"})
	must(err)
	eventually(t, "the restore ends", func() bool {
		r, _ := v.View().Restore(id)
		return r.State != volume.Restoring
	})
	n.use(func(c *client.Client) {
		for i, form := range []string{"2+1", "3 copies"} {
			path := "/main/back/" + names[i]
			if got := n.formOf(t, path); got != form || !bytes.Equal(get(t, c, path), content(uint64(i), size)) {
				t.Errorf("%s: got %s, want %s and the original content", path, got, form)
			}
		}
	})
	x.clean(n)
}
