package datapath

import (
	"testing"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/member"
	"github.com/hawserfs/hawser/datastore/blob"
)

// What statfs says: the node with the least room decides, what is kept for repair
// is free but not available, and stores that come back count.
func TestSpace(t *testing.T) {
	const gib = 1 << 30
	view := func(id cluster.StoreID, node cluster.NodeID, free uint64) member.StoreView {
		return member.StoreView{ID: id, Node: node, Up: true, Capacity: 100 * gib, Used: 100*gib - free, Free: free}
	}
	three, two := cluster.Class{Copies: 3}, cluster.Class{Copies: 2}
	for _, x := range []struct {
		what               string
		change             func(v []member.StoreView)
		class              cluster.Class
		total, free, avail uint64 // GiB
	}{
		{"three copies", func([]member.StoreView) {}, three, 100, 50, 40},
		{"two copies", func([]member.StoreView) {}, two, 150, 75, 60},
		{"one is fuller", func(v []member.StoreView) { v[1].Free = 15 * gib }, three, 100, 15, 5},
		{"one is full", func(v []member.StoreView) { v[1].Free = 8 * gib }, three, 100, 8, 0},
		{"two copies do without it", func(v []member.StoreView) { v[1].Free = 8 * gib }, two, 150, 54, 40},
		{"one is away", func(v []member.StoreView) { v[2].Up = false }, three, 100, 50, 40},
		{"one is away, and known only from when it was empty", func(v []member.StoreView) {
			v[2].Up, v[2].Unreported, v[2].Free = false, true, 100*gib
		}, two, 150, 75, 60},
		{"none has reported yet", func(v []member.StoreView) {
			v[0].Unreported, v[1].Unreported, v[2].Unreported = true, true, true
		}, two, 150, 75, 60},
		{"one is lost", func(v []member.StoreView) { v[2].Lost = true }, three, 100, 50, 40},
		{"one is lost: two copies", func(v []member.StoreView) { v[2].Lost = true }, two, 100, 50, 40},
		{"one is drained: two copies", func(v []member.StoreView) { v[2].Draining = true }, two, 100, 50, 40},
	} {
		views := []member.StoreView{view(1, "a", 50*gib), view(2, "b", 50*gib), view(3, "c", 50*gib)}
		x.change(views)
		s := &Space{marks: testMarks, views: func() ([]member.StoreView, bool) { return views, true }}
		total, free, avail := s.Fit(1, x.class)
		if total != x.total*gib || free != x.free*gib || avail != x.avail*gib {
			t.Errorf("%s: %d GiB in all, %d free, %d available; want %d, %d, %d", x.what,
				total/gib, free/gib, avail/gib, x.total, x.free, x.avail)
		}
	}
}

// If every set needs a member outside each pool, the fuller pool limits the space.
func TestSpaceInPools(t *testing.T) {
	const gib = 1 << 30
	for _, x := range []struct {
		pools string // one disk for each letter; those of pool a have 90 GiB free, and the others 4
		class cluster.Class
		free  uint64 // GiB
	}{
		{"aaabbb", cluster.Class{Copies: 3}, 12},
		{"aaabbb", cluster.Class{Copies: 2}, 12},
		{"aaabbb", cluster.Class{Copies: 1}, 282},
		{"aaaabbbb", cluster.Class{Copies: 3, Code: cluster.Code{K: 2, M: 2}}, 16},
		{"aaabbbccc", cluster.Class{Copies: 3}, 24},
		{"aaaaab", cluster.Class{Copies: 2}, 227}, // pool a is too large for the rule
	} {
		var views []member.StoreView
		for i, pool := range x.pools {
			v := member.StoreView{ID: cluster.StoreID(i + 1), Node: cluster.NodeID(rune('0' + i)), Pool: string(pool), Up: true, Capacity: 100 * gib, Free: 4 * gib}
			if pool == 'a' {
				v.Free = 90 * gib
			}
			views = append(views, v)
		}
		s := &Space{marks: testMarks, views: func() ([]member.StoreView, bool) { return views, true }}
		if _, free, _ := s.Fit(1, x.class); free != x.free*gib {
			t.Errorf("%+v: got %d GiB", x, free/gib)
		}
	}
}

// TestAheadReachesWriters checks that the planner and the writers both learn which store of a large
// cluster is fuller than the others.
func TestAheadReachesWriters(t *testing.T) {
	views := make([]member.StoreView, 200)
	for i := range views {
		views[i] = member.StoreView{ID: cluster.StoreID(i + 1), Up: true, Capacity: 100 << 30, Free: 50 << 30}
	}
	views[0].Free, views[0].Full = 8<<30, true
	s := &Space{marks: testMarks, views: func() ([]member.StoreView, bool) { return views, true }}
	if got := s.RepairStores(views)[0]; got.Fill != 92 || !got.Ahead || !got.NoRoom || got.Full {
		t.Errorf("the planner sees %+v", got)
	}
	if !s.store(1).Ahead || s.store(2).Ahead {
		t.Error("the writers do not avoid exactly the fuller store")
	}
}

// TestLostStoreIsMissed checks that a lost store keeps the default min_copies at two until it is removed or drained.
func TestLostStoreIsMissed(t *testing.T) {
	for _, c := range []struct {
		other member.StoreView
		want  bool
	}{
		{member.StoreView{ID: 2, Lost: true, Awaited: true}, true},
		{member.StoreView{ID: 2, Lost: true}, true},
		{member.StoreView{ID: 2, Lost: true, Removed: true}, false},
		{member.StoreView{ID: 2, Lost: true, Draining: true}, false},
	} {
		views := []member.StoreView{{ID: 1, Up: true}, c.other}
		s := &Space{marks: testMarks, views: func() ([]member.StoreView, bool) { return views, true }}
		if got := s.Misses(cluster.AnyDisk); got != c.want {
			t.Errorf("the writers miss %+v: %t", c.other, got)
		}
		if got := s.RepairStores(views)[1]; got.Awaited != c.other.Awaited || got.Removed != c.other.Removed {
			t.Errorf("the planner sees %+v", got)
		}
	}
}

// TestWritersAwaitFirstStore checks that writers wait, and do not get ENOSPC, in a cluster that has no store yet.
func TestWritersAwaitFirstStore(t *testing.T) {
	s := &Space{marks: testMarks, views: func() ([]member.StoreView, bool) { return nil, true }}
	if !s.Has(cluster.AnyDisk) {
		t.Error("no store is expected")
	}
}

// What is full for clients is not for repair, until it is.
func TestFullFor(t *testing.T) {
	views := []member.StoreView{
		{ID: 1, Capacity: 100 << 30, Free: 50 << 30},
		{ID: 2, Capacity: 100 << 30, Free: 8 << 30, Full: true},
		{ID: 3, Capacity: 100 << 30, Free: 4 << 30, Full: true},
		{ID: 4}, // not heard of yet
	}
	s := &Space{marks: testMarks, views: func() ([]member.StoreView, bool) { return views, true }}
	for i, want := range []struct{ data, repair bool }{{false, false}, {true, false}, {true, true}, {false, false}} {
		if d, r := s.store(views[i].ID).Full, s.FullForRepair(&views[i]); d != want.data || r != want.repair {
			t.Errorf("store %d is full for clients: %v, for repair: %v", views[i].ID, d, r)
		}
	}
}

func testMarks() blob.Marks { return blob.Marks{Data: 90, Upkeep: 95} }
