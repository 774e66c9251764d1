package node

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/hawserfs/hawser/cmd/hawser/internal/api"
	"github.com/hawserfs/hawser/cmd/hawser/internal/parts/disk"
	"github.com/hawserfs/hawser/conf"
	"github.com/hawserfs/hawser/internal/testutil/testtier"
	"github.com/hawserfs/hawser/nfsd/client"
)

// Listing the first disk in node.disks replaces the default, whose store holds all data.
func TestUnlistedStoreStaysInUseUntilRemoved(t *testing.T) {
	testtier.Slow(t)
	t.Parallel()
	ok := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	c := config(t, "n1")
	first, second := filepath.Join(c.Node.Data, "disk"), filepath.Join(t.TempDir(), "nvme")
	c.Node.Disks = []string{first}
	n := startSingle(t, c, api.Class{Copies: 1})
	n.use(func(c *client.Client) { writeFiles(t, c, "main") })
	reported := func() bool {
		st, err := n.Status(within(t))
		ok(err)
		return strings.Contains(strings.Join(st.Cluster.Problems, "\n"), "hawser disk drain 1")
	}
	c.Node.Disks = []string{second}
	for _, loseInventory := range []bool{false, true} {
		n.stop()
		if loseInventory {
			ok(os.Remove(filepath.Join(c.Node.Data, "disks.json")))
		}
		if sum, found := offlineCheck(t, true, c); len(found) > 0 || len(disk.Dirs(c)) != 2 {
			t.Errorf("the offline check of %q: %+v, %q", disk.Dirs(c), sum, found)
		}
		n = start(t, c)
		eventually(t, "status reports the unlisted store", reported)
		n.use(func(c *client.Client) { readFiles(t, c, "main") })
		n.Configured(func() (conf.Config, error) { return c, nil })
		_, err := n.AddDisk(within(t), api.FolderRequest{Folder: second, AllowUnmounted: true})
		ok(err)
		eventually(t, "the new disk has a store", func() bool { return len(n.member.Status().Stores) == 2 })
	}
	ok(n.DrainDisk(within(t), api.DiskRequest{Store: 1}))
	eventually(t, "the drained store is removed", func() bool {
		_, err := n.RemoveDisk(within(t), api.DiskRequest{Store: 1})
		return err == nil
	})
	if reported() {
		t.Error("the removed store is still reported")
	}
	n.stop()
	n = start(t, c)
	n.use(func(c *client.Client) { readFiles(t, c, "main") })
	if disk.Find(n.disks.All(), first) >= 0 {
		t.Error("the removed store was opened again")
	}
}
