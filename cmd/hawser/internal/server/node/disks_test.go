package node

import (
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/hawserfs/hawser/cluster/member"
	"github.com/hawserfs/hawser/cmd/hawser/internal/api"
	"github.com/hawserfs/hawser/conf"
	"github.com/hawserfs/hawser/nfsd/client"
)

// TestCopiedDisk starts a node with a copy of another node's disk: it is not
// served beside the other, and is once that one has gone without it.
func TestCopiedDisk(t *testing.T) {
	t.Parallel()
	x := startCluster(t, 3, func(_ int, c *conf.Config) { seldomDown(c) })
	id := x.storeOf("n3")
	x.nodes[2].stop()
	folder := filepath.Join(t.TempDir(), "copy")
	if err := os.CopyFS(folder, os.DirFS(x.confs[2].Node.Disks[0])); err != nil {
		t.Fatal(err)
	}
	x.nodes[2] = start(t, x.confs[2])
	n := x.nodes[0]
	eventually(t, "n3 is back", func() bool { _, up := n.member.Addr(id); return up })

	x.nodes[1].stop()
	x.confs[1].Node.Disks = append(x.confs[1].Node.Disks, folder)
	x.nodes[1] = start(t, x.confs[1])
	twin := x.nodes[1]
	refused := func() bool {
		st, err := twin.Status(within(t))
		return err == nil && strings.Contains(strings.Join(st.Cluster.Problems, "\n"), "belongs to node n3")
	}
	eventually(t, "the copy is refused", refused)
	time.Sleep(300 * time.Millisecond) // some heartbeats and duties
	if x.storeOf("n3") != id || !refused() {
		t.Error("the copy has become the store")
	}
	if _, there := twin.disks.Server.Local(id); there {
		t.Error("the copy is served")
	}

	x.nodes[2].stop()
	x.nodes[2] = nil
	eventually(t, "the copy takes its place", func() bool { _, there := twin.disks.Server.Local(id); return there && !refused() })
}

// TestDiskAdded: a disk is used without a restart once it is in the configuration, and
// only then; one that is emptied can go when nothing is left there.
func TestDiskAdded(t *testing.T) {
	t.Parallel()
	x := startCluster(t, 3, nil)
	n, b := x.nodes[1], x.nodes[1].backend
	c := x.confs[1]
	folder := filepath.Join(t.TempDir(), "second")
	refuses := func(dir, want string) {
		t.Helper()
		if _, err := b.AddDisk(within(t), api.FolderRequest{Folder: dir}); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("adding %s: %v, want %q", dir, err, want)
		}
	}
	refuses(folder, "no configuration file")
	n.Configured(func() (conf.Config, error) { return c, nil })
	refuses(folder, "add "+folder+" to it")
	x.nodes[0].use(func(c *client.Client) { writeFiles(t, c, "/main") })

	c.Node.Disks = append(slices.Clone(c.Node.Disks), folder+"/")
	d, err := b.AddDisk(within(t), api.FolderRequest{Folder: folder, AllowUnmounted: true})
	if err != nil || d.Before {
		t.Fatalf("%+v, %v", d, err)
	}
	if again, err := b.AddDisk(within(t), api.FolderRequest{Folder: folder}); err != nil || again.Store != d.Store || !again.Before {
		t.Errorf("again: %+v, %v", again, err)
	}
	first, err := b.AddDisk(within(t), api.FolderRequest{Folder: c.Node.Disks[0]})
	if err != nil || first.Store == d.Store || !first.Before {
		t.Errorf("the first disk: %+v, %v", first, err)
	}
	eventually(t, "another node knows the new disk's device", func() bool {
		return slices.ContainsFunc(x.nodes[0].member.Status().Stores, func(s member.StoreStatus) bool {
			return s.ID == d.Store && s.StoreDevice == n.disks.All()[1].Device
		})
	})
	eventually(t, "another node knows that all disks share the file system of the tests", func() bool {
		views, ok := x.nodes[0].member.StoreViews(time.Hour)
		return ok && !slices.ContainsFunc(views, func(v member.StoreView) bool { return v.FileSystem == 0 || v.FileSystem != views[0].FileSystem })
	})
	need := api.DiskRequest{Store: first.Store}
	if why, err := b.DiskNeeded(within(t), need); err != nil || len(why.Reasons) == 0 {
		t.Fatalf("the first disk is not needed: %v, %v", why, err)
	}
	if err := b.DrainDisk(within(t), need); err != nil {
		t.Fatal(err)
	}
	eventually(t, "what was on the first is on the second", func() bool {
		why, err := b.DiskNeeded(within(t), need)
		return err == nil && len(why.Reasons) == 0
	})
	if u := n.disks.All()[1].Usage(); u.Blobs == 0 {
		t.Error("the second has nothing")
	}
	if _, err := x.nodes[0].backend.RemoveDisk(within(t), need); err != nil {
		t.Error(err)
	}
	eventually(t, "its node closes a disk that another node has removed", func() bool { return len(openFiles(t, c.Node.Disks[0])) == 0 })
	if _, err := b.DiskNeeded(within(t), api.DiskRequest{Store: 99}); err == nil {
		t.Error("a disk that there is not is not needed")
	}
}
