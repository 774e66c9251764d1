package repair

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/internal/testutil/testtier"
)

// randomCluster returns up to 8 nodes with random racks, pools and disks, and random policies.
func randomCluster(rng *rand.Rand) *Input {
	in := &Input{Disks: []cluster.DiskClass{cluster.SSD}, Parallel: 1000}
	racks, pools := rng.IntN(4), 1+rng.IntN(3)
	for n := range 1 + rng.IntN(8) {
		s := Store{Node: cluster.NodeID(fmt.Sprint("n", n)), Pool: fmt.Sprint("p", rng.IntN(pools)), Up: true, Capacity: 100}
		if racks > 0 {
			s.Rack = fmt.Sprint("r", rng.IntN(racks))
		}
		for range 1 + rng.IntN(2) {
			s.ID = cluster.StoreID(len(in.Stores) + 1)
			s.Disk = []cluster.DiskClass{cluster.SSD, cluster.HDD}[rng.IntN(2)]
			in.Stores = append(in.Stores, s)
		}
	}
	for range rng.IntN(4) {
		copies := 1 + rng.IntN(maxCopies)
		disk := []cluster.DiskClass{cluster.AnyDisk, cluster.SSD}[rng.IntN(2)]
		in.Minimums = append(in.Minimums, cluster.Replication{Copies: uint8(copies), MinCopies: uint8(1 + rng.IntN(copies)), Disk: disk})
	}
	return in
}

// randomOutage leaves up all but one rack, only one rack, node or pool, or a random half of the disks.
func randomOutage(rng *rand.Rand, in *Input) {
	x, kind := in.Stores[rng.IntN(len(in.Stores))], rng.IntN(5)
	for i := range in.Stores {
		s := &in.Stores[i]
		s.Up = []bool{s.Rack != x.Rack, s.Rack == x.Rack, s.Node == x.Node, s.Pool == x.Pool, rng.IntN(2) == 0}[kind]
	}
}

// wantWritable checks that each policy has a writable set whose members are up, if it has enough disks that are.
func wantWritable(t *testing.T, in *Input) {
	t.Helper()
	policies := slices.Clone(in.Minimums)
	for _, disk := range append([]cluster.DiskClass{cluster.AnyDisk}, in.Disks...) {
		for copies := uint8(1); copies <= maxCopies; copies++ {
			least := min(2, copies, uint8(min(len(OfClass(in.Stores, disk)), maxCopies)))
			policies = append(policies, cluster.Replication{Copies: copies, MinCopies: max(1, least), Disk: disk})
		}
	}
	for _, r := range policies {
		up := slices.DeleteFunc(OfClass(in.Stores, r.Disk), func(s Store) bool { return !s.Up })
		isDown := func(id cluster.StoreID) bool { return !in.Stores[id-1].Up }
		takesWrites := func(s Set) bool {
			suitable := s.Copies == r.Copies && s.Disk == r.Disk && len(s.Members) >= int(r.MinCopies)
			return suitable && s.State == Writable && !slices.ContainsFunc(s.Members, isDown)
		}
		if len(up) >= int(r.MinCopies) && !slices.ContainsFunc(in.Sets, takesWrites) {
			t.Fatalf("no set takes writes with %+v, although these disks are up: %+v", r, up)
		}
	}
}

// wantSpread checks that no data is in one rack or on one node if there are others, and that no empty
// set takes writes unless it has as many nodes and racks as a new set would.
func wantSpread(t *testing.T, in *Input) {
	t.Helper()
	for _, s := range in.Sets {
		var members []Store
		for _, id := range s.Members {
			members = append(members, in.Stores[id-1])
		}
		has, could, width := varietyOf(members), varietyOf(OfClass(in.Stores, s.Disk)), len(members)
		inOneDomain := has.nodes == 1 && could.nodes > 1 || has.racks == 1 && could.racks > 1
		if s.Used && width > 1 && inOneDomain {
			t.Fatalf("the data of the set %+v stays on %+v", s, members)
		}
		if !s.Used && s.State == Writable && has.level(width) > could.level(width) {
			t.Fatalf("the set %+v still takes writes on %+v", s, members)
		}
	}
}

// TestEnoughDisksAreWritable takes random clusters through outages, during which clients write. The
// plans must end, and leave a writable set for each policy that has enough disks. When all disks are
// back, the sets must be spread again.
func TestEnoughDisksAreWritable(t *testing.T) {
	rng := rand.New(rand.NewPCG(testtier.Seed(t), 0))
	for range testtier.Pick(100, 3000) {
		in := randomCluster(rng)
		runPlans(t, in)
		for range 3 {
			randomOutage(rng, in)
			for range 2 {
				runPlans(t, in)
				wantWritable(t, in)
				for i := range in.Sets {
					s := &in.Sets[i]
					s.Used = s.Used || s.State == Writable && rng.IntN(8) == 0
				}
			}
		}
		for i := range in.Stores {
			in.Stores[i].Up = true
		}
		runPlans(t, in)
		wantSpread(t, in)
	}
}

// TestAwaitsSecondStore fails two of three stores. Until they are removed, only copies=1 and min_copies=1 may have
// writable sets, even if the store has had others earlier. Afterwards the remaining store must take all writes.
func TestAwaitsSecondStore(t *testing.T) {
	in := &Input{Stores: readStores("1 a\n2 b\n3 c")}
	runPlans(t, in)
	check := func(removed bool, want ...uint8) {
		t.Helper()
		for i := 1; i < len(in.Stores); i++ {
			s := &in.Stores[i]
			s.Up, s.Lost, s.Removed = false, true, removed
		}
		runPlans(t, in)
		var got []uint8
		for _, s := range in.Sets {
			if s.State == Writable {
				got = append(got, s.Copies)
			}
		}
		slices.Sort(got)
		if got = slices.Compact(got); !slices.Equal(got, want) {
			t.Errorf("removed: %t, minimums %v: got writable sets for %v copies, want %v", removed, in.Minimums, got, want)
		}
	}
	check(false, 1)
	check(true, 1, 2, 3)
	check(false, 1)
	in.Minimums = []cluster.Replication{{Copies: 3, MinCopies: 1}}
	check(false, 1, 3)
}

// TestStandInsOutsideFootprint takes down all disks that a volume uses in a large cluster. Others must stand in.
func TestStandInsOutsideFootprint(t *testing.T) {
	in := &Input{Stores: manyStores(20, 20, 2)}
	runPlans(t, in)
	used := disksOf(in.Sets)
	for i := range in.Stores {
		in.Stores[i].Up = !used[in.Stores[i].ID]
	}
	runPlans(t, in)
	wantWritable(t, in)
}

// TestNoNeedlessStandIns takes down one of three racks. The reduced sets in the other two take the
// writes, so the plan must not put copies closer together.
func TestNoNeedlessStandIns(t *testing.T) {
	in := &Input{Stores: storesIn("aaaaaa", 3)}
	runPlans(t, in)
	for i := range in.Stores {
		in.Stores[i].Up = in.Stores[i].Rack != "r0"
	}
	if plan := NewPlan(in); len(plan.Put) > 0 {
		t.Errorf("the plan makes the sets %+v", plan.Put)
	}
}

// twoRooms returns a cluster with its sets planned. Each room has two nodes in each of two pools, and each
// node has two disks.
func twoRooms(t *testing.T) *Input {
	in := new(Input)
	for i := range 16 {
		in.Stores = append(in.Stores, Store{
			ID: cluster.StoreID(i + 1), Node: cluster.NodeID(fmt.Sprint("n", i/2)), Pool: fmt.Sprint("p", i/4%2), Rack: fmt.Sprint("r", i/8),
			Up: true, Capacity: 100,
		})
	}
	runPlans(t, in)
	return in
}

// TestStandInsStayApart takes down all nodes but one, and brings back a node of its pool and then the rest of its
// room. At each step, the sets that take writes with two copies must be as far apart as the disks that are up allow.
func TestStandInsStayApart(t *testing.T) {
	in := twoRooms(t)
	for _, step := range []struct{ disksUp, nodes, pools int }{{2, 1, 1}, {4, 2, 1}, {8, 2, 2}} {
		for i := range in.Stores {
			in.Stores[i].Up = i < step.disksUp
		}
		runPlans(t, in)
		wantWritable(t, in)
		for _, s := range in.Sets {
			if s.Copies != 2 || s.State != Writable {
				continue
			}
			a, b := in.Stores[s.Members[0]-1], in.Stores[s.Members[1]-1]
			tooClose := a.Node == b.Node && step.nodes > 1 || a.Pool == b.Pool && step.pools > 1
			if a.Up && b.Up && tooClose {
				t.Errorf("with %d disks up, a set takes writes on the stores %d and %d", step.disksUp, a.ID, b.ID)
			}
		}
	}
}
