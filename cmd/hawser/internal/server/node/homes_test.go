package node

import (
	"bytes"
	"fmt"
	"testing"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cmd/hawser/internal/api"
	"github.com/hawserfs/hawser/conf"
	"github.com/hawserfs/hawser/internal/testutil/testtier"
	"github.com/hawserfs/hawser/nfsd/client"
)

// TestWarmSpreads warms files on the hard disks of two nodes with disk caches. Each node must pin only its share,
// and read the other one from its home. A node that is named must load everything. Only hard disks may
// have homes.
func TestWarmSpreads(t *testing.T) {
	testtier.FullOnly(t)
	t.Parallel()
	const count, size = 24, 64 << 10
	nodes, _ := startNodes(t, 2, func(_ int, c *conf.Config) {
		c.Cache.Disk, c.Node.Classes = t.TempDir(), map[string]string{c.Node.Disks[0]: "hdd"}
	})
	n1, disks := nodes[0], []cluster.StoreID{1, 2}
	for _, n := range nodes {
		n.serving()
		eventually(t, "the node knows the other one and its disk", func() bool {
			return len(n.homes.Nodes()) == 2 && n.data.OnHardDisks(disks)
		})
	}
	if n1.data.OnHardDisks([]cluster.StoreID{1, 9}) {
		t.Error("a blob has a home although one of its stores is no hard disk")
	}
	n1.use(func(c *client.Client) {
		dir, err := c.Walk(within(t), "/main")
		if err != nil {
			t.Fatal(err)
		}
		for i := range count {
			put(t, c, dir, fmt.Sprint(i), content(uint64(i), size))
		}
	})
	results, err := n1.Warm(within(t), api.WarmRequest{Path: "/main", Pin: true}, func(api.WarmResult) {})
	if err != nil || len(results) != 2 || results[0].Share.Here != results[1].Share.Elsewhere {
		t.Fatalf("got %+v, %v", results, err)
	}
	for _, r := range results {
		pinned := uint64(r.Disk.Pinned)
		if r.Error != "" || r.Share.Here+r.Share.Elsewhere != count*size || pinned < r.Share.Here || pinned > r.Share.Here*9/8 {
			t.Errorf("got %+v, want only the node's share pinned", r)
		}
	}
	n1.use(func(c *client.Client) {
		for i := range count {
			if !bytes.Equal(get(t, c, fmt.Sprint("/main/", i)), content(uint64(i), size)) {
				t.Errorf("file %d is wrong", i)
			}
		}
	})
	// On an overloaded machine, the home may be bypassed.
	if s := n1.homes.Stats(); s.Fallbacks == 0 && (s.Bytes == 0 || s.Bytes != results[0].Share.Elsewhere) {
		t.Errorf("got %+v, want %d bytes from the home", s, results[0].Share.Elsewhere)
	}
	results, err = n1.Warm(within(t), api.WarmRequest{Path: "/main", Pin: true, Nodes: []string{"n2"}}, func(api.WarmResult) {})
	if err != nil || len(results) != 1 || results[0].Disk.Pinned < count*size {
		t.Errorf("got %+v, %v; want everything pinned", results, err)
	}
}
