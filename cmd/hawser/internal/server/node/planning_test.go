package node

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/member"
	"github.com/hawserfs/hawser/cmd/hawser/internal/api"
	"github.com/hawserfs/hawser/conf"
	"github.com/hawserfs/hawser/datastore/repair"
	"github.com/hawserfs/hawser/internal/testutil/testtier"
	"github.com/hawserfs/hawser/vfs/adapter"
)

// TestWritesCauseNoPlans writes for four polls of the planner. It tries again if a plan was made,
// because a late heartbeat changes the state of the store.
func TestWritesCauseNoPlans(t *testing.T) {
	t.Parallel()
	n := startSingle(t, config(t, "n1"), api.Class{})
	c := n.mount()
	defer c.Close(within(t))
	dir, err := c.Walk(within(t), "/main")
	if err != nil {
		t.Fatal(err)
	}
	plans := func() uint64 {
		list, err := n.RepairStatus(within(t))
		if err != nil {
			t.Fatal(err)
		}
		return list[0].Status.Totals.Plans
	}
	files := 0
	eventually(t, "a second of writes causes no plan", func() bool {
		before := plans()
		for range 10 {
			files++
			put(t, c, dir, fmt.Sprint("f", files), content(uint64(files), 64<<10))
			time.Sleep(100 * time.Millisecond)
		}
		return before > 0 && plans() == before
	})
}

// TestVolumesInLargeCluster starts 132 disks. Each volume must use its own part of them, get its
// sets in a few commits, and be repaired when a node is lost.
func TestVolumesInLargeCluster(t *testing.T) {
	testtier.FullOnly(t)
	x := startCluster(t, 4, func(_ int, c *conf.Config) {
		for range 32 {
			c.Node.Disks = append(c.Node.Disks, t.TempDir())
		}
	})
	n := x.nodes[0]
	var used []map[cluster.StoreID]bool
	var last *member.Volume
	for _, name := range []string{"a", "b"} {
		created, err := n.CreateVolume(within(t), api.Volume{Name: name})
		if err != nil {
			t.Fatal(err)
		}
		v, err := n.member.Volume(cluster.VolumeID(created.ID))
		if err != nil {
			t.Fatal(err)
		}
		eventually(t, "the sets exist", func() bool { return len(v.View().ReplicaSets()) >= 11*64 })
		sets, disks := v.View().ReplicaSets(), map[cluster.StoreID]bool{}
		for _, s := range sets {
			for _, m := range s.Members {
				disks[m] = true
			}
		}
		t.Logf("volume %s has %d sets on %d disks after %d commits", name, len(sets), len(disks), v.Group.Applied())
		if len(disks) != 64 || v.Group.Applied() > uint64(len(sets))/8 {
			t.Error("want 64 disks, and far fewer commits than sets")
		}
		used, last = append(used, disks), v
	}
	if maps.Equal(used[0], used[1]) {
		t.Error("both volumes use the same disks")
	}

	c := n.mount()
	defer c.Close(within(t))
	dir, err := c.Walk(within(t), "/b")
	if err != nil {
		t.Fatal(err)
	}
	for i := range uint64(20) {
		put(t, c, dir, fmt.Sprint("f", i), content(i, 256<<10))
	}
	x.nodes[3].stop()
	x.nodes[3] = nil
	onLostNode := func(id cluster.StoreID) bool { return n.data.NodeOf(id) == "n4" }
	eventually(t, "no data is on the lost node", func() bool {
		return !slices.ContainsFunc(adapter.RepairView(last.View).Sets(), func(s repair.Set) bool {
			return s.Used && (len(s.Members) < 3 || slices.ContainsFunc(s.Members, onLostNode))
		})
	})
	if sum := n.clean(); sum.Blobs < 20 || sum.Copies != 3*sum.Blobs {
		t.Errorf("checked: %+v", sum)
	}
}

// TestClassThatNeedsAnotherPool uses ec=2+1 in a pool with one of three nodes. Every node must then
// say that the other pool is needed, until the class is no longer in use.
func TestClassThatNeedsAnotherPool(t *testing.T) {
	t.Parallel()
	x := startCluster(t, 3, func(i int, c *conf.Config) { c.Node.Pool = []string{"a", "b", "b"}[i] })
	b, ctx := x.nodes[1], within(t)
	const want = "data with ec=2+1 in volume main is unreadable whenever pool b is down"
	advises := func(n *testNode) bool {
		s, err := n.Status(ctx)
		return err == nil && strings.Contains(fmt.Sprint(s.Pools[0].Advice), want)
	}
	if set, err := b.SetClass(ctx, api.Class{Path: "/main", Code: "2+1"}); err != nil || !strings.Contains(set.Warning, want) || !strings.Contains(set.Warning, "35%") {
		t.Errorf("got %+v, %v", set, err)
	}
	eventually(t, "the nodes of both pools give the advice", func() bool { return advises(x.nodes[0]) && advises(b) })
	if set, err := b.SetClass(ctx, api.Class{Path: "/main", Code: "none"}); err != nil || set.Warning != "" {
		t.Errorf("with three copies, got %+v, %v", set, err)
	}
	eventually(t, "the advice has ended", func() bool { return !slices.ContainsFunc(x.nodes, advises) })
	if v, err := b.CreateVolume(ctx, api.Volume{Name: "v", Pool: "a", Copies: 1}); err != nil || !strings.Contains(v.Warning, "copies=1 in volume v") {
		t.Errorf("got %+v, %v", v, err)
	}
}
