package node

import (
	"strings"
	"testing"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cmd/hawser/internal/api"
	"github.com/hawserfs/hawser/internal/testutil/testtier"
	"github.com/hawserfs/hawser/nfsd/client"
)

// TestWarmDiskCache pins files from a hard disk in one node's memory and in another's disk cache, where the pins
// must survive a restart.
func TestWarmDiskCache(t *testing.T) {
	testtier.FullOnly(t)
	t.Parallel()
	c := config(t, "n2")
	c.Cache.Disk = t.TempDir()
	first := config(t, "n1")
	first.Node.Classes = map[string]string{first.Node.Disks[0]: "hdd"}
	c.Node.Classes = map[string]string{c.Node.Disks[0]: "hdd"}
	n1, n2 := start(t, first), start(t, c)
	if err := n1.Init(within(t), api.InitRequest{Name: "c", Class: api.Class{Copies: 1}}); err != nil {
		t.Fatal(err)
	}
	n1.use(func(c *client.Client) { writeFiles(t, c, "/main") })
	if err := n2.Join(within(t), api.JoinRequest{Address: n1.conf.Listen.Peer}); err != nil {
		t.Fatal(err)
	}
	n2.serving()
	knowsDisks := func() bool { return n2.data.OnHardDisks([]cluster.StoreID{1, 2}) }
	eventually(t, "n2 knows the disks", knowsDisks)
	ignore := func(api.WarmResult) {}
	warm := func(req api.WarmRequest, node string) api.WarmResult {
		t.Helper()
		req.Nodes = []string{node}
		results, err := n1.Warm(within(t), req, ignore)
		if err != nil || len(results) != 1 || results[0].Error != "" {
			t.Fatalf("%+v: got %+v, %v", req, results, err)
		}
		return results[0]
	}
	if _, err := n1.Warm(within(t), api.WarmRequest{Path: "/main", Nodes: []string{"n9"}}, ignore); err == nil || !strings.Contains(err.Error(), `no node "n9"`) {
		t.Errorf("unknown node: got %v", err)
	}
	pin := api.WarmRequest{Path: "/main", Pin: true}
	if r := warm(pin, "n1"); r.Files != 3 || r.Memory.Pinned < 5<<20 {
		t.Errorf("got %+v, want 3 files pinned in memory", r)
	}
	if r := warm(api.WarmRequest{Unpin: true}, "n1"); r.Memory.Pinned != 0 {
		t.Errorf("got %+v, want no pins", r)
	}
	pinned := warm(pin, "n2").Disk.Pinned
	if pinned < 5<<20 {
		t.Fatalf("got %d bytes pinned on disk, want at least 5 MiB", pinned)
	}

	n2.stop()
	n2 = start(t, c)
	n2.serving()
	eventually(t, "n2 knows the disks again", knowsDisks)
	eventually(t, "the pins are restored", func() bool {
		list, err := n1.Caches(within(t))
		return err == nil && len(list) == 2 && list[1].Disk.Pinned == pinned
	})
	n2.use(func(c *client.Client) { readFiles(t, c, "/main") })
	// On an overloaded machine, reads may time out, which counts as an error.
	if r := warm(api.WarmRequest{Path: "/main", Unpin: true}, "n2"); r.Disk.Pinned != 0 || r.Disk.Hits+r.Disk.Errors == 0 {
		t.Errorf("got %+v, want reads from disk and no pins", r)
	}
}

// TestWarmSkipsSSDs pins and reads files that are on an SSD. The node must report them as skipped, and leave its
// disk cache alone.
func TestWarmSkipsSSDs(t *testing.T) {
	testtier.FullOnly(t)
	t.Parallel()
	c := config(t, "n1")
	c.Cache.Disk, c.Node.Classes = t.TempDir(), map[string]string{c.Node.Disks[0]: "ssd"}
	n := start(t, c)
	if err := n.Init(within(t), api.InitRequest{Name: "c", Class: api.Class{Copies: 1}}); err != nil {
		t.Fatal(err)
	}
	n.use(func(c *client.Client) {
		writeFiles(t, c, "/main")
		readFiles(t, c, "/main")
	})
	results, err := n.Warm(within(t), api.WarmRequest{Path: "/main", Pin: true}, func(api.WarmResult) {})
	if err != nil || len(results) != 1 || results[0].Error != "" {
		t.Fatalf("got %+v, %v", results, err)
	}
	if share := results[0].Share; share.Here != 0 || share.Skipped < 5<<20 {
		t.Errorf("got %+v, want everything skipped", share)
	}
	if disk := results[0].Disk; disk.Pinned != 0 || disk.Misses != 0 {
		t.Errorf("the disk cache was used: %+v", disk)
	}
}
