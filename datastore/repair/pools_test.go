package repair

import (
	"fmt"
	"os"
	"slices"
	"strings"
	"testing"

	"github.com/hawserfs/hawser/cluster"
)

// storesIn returns one store for each letter, which names its pool. Racks take turns.
func storesIn(pools string, racks int) (stores []Store) {
	for i, pool := range pools {
		s := Store{ID: cluster.StoreID(i + 1), Node: cluster.NodeID(fmt.Sprint("n", i)), Pool: string(pool), Up: true, Capacity: 100}
		if racks > 0 {
			s.Rack = fmt.Sprint("r", i%racks)
		}
		stores = append(stores, s)
	}
	return stores
}

// runPlans carries out plans until there is nothing to do, and returns the number of moves.
func runPlans(t *testing.T, in *Input) (moves int) {
	t.Helper()
	for range 1000 {
		p := NewPlan(in)
		if len(p.Put)+len(p.Moves) == 0 {
			return moves
		}
		for _, s := range p.Put {
			if s.ID == 0 {
				in.Sets = append(in.Sets, Set{})
				s.ID = cluster.ReplicaSetID(len(in.Sets))
			}
			in.Sets[s.ID-1] = s
		}
		for _, m := range p.Moves {
			in.Sets[m.Set.ID-1].Members = m.Members()
			moves++
		}
	}
	t.Fatal("the plans do not end")
	return moves
}

func fillFullSets(in *Input) {
	for i := range in.Sets {
		s := &in.Sets[i]
		s.Used = s.State == Writable && len(s.Members) >= int(s.Copies)
	}
}

// outside counts the members of a set that are not in a pool.
func outside(in *Input, s Set, pool string) int {
	return len(slices.DeleteFunc(slices.Clone(s.Members), func(id cluster.StoreID) bool { return in.Stores[id-1].Pool == pool }))
}

func TestDataSurvivesTheLossOfAPool(t *testing.T) {
	for _, c := range []struct {
		pools string
		racks int
		code  cluster.Code
	}{
		{"aaabbb", 0, cluster.Code{K: 2, M: 2}},
		{"abababababab", 0, cluster.Code{K: 2, M: 2}},
		{"aaaaaabbb", 3, cluster.Code{}},
		{"aaabbbccc", 0, cluster.Code{K: 4, M: 2}},
		{"aaabbbcccddd", 3, cluster.Code{K: 4, M: 2}},
	} {
		// The data is written before the nodes are in pools, so it has to move.
		in := &Input{Stores: storesIn(c.pools, c.racks)}
		if !c.code.IsZero() {
			in.Codes = []cluster.Code{c.code}
		}
		for i := range in.Stores {
			in.Stores[i].Pool = ""
		}
		runPlans(t, in)
		fillFullSets(in)
		in.Stores = storesIn(c.pools, c.racks)
		runPlans(t, in)
		for _, pool := range slices.Compact(slices.Sorted(slices.Values([]byte(c.pools)))) {
			writable := false
			for _, s := range in.Sets {
				left := outside(in, s, string(pool))
				if (s.Used || s.State == Writable) && (len(s.Members) == 3 || !s.Code.IsZero() && s.Used) && left < s.Code.Takes() {
					t.Errorf("%+v: set %+v is unreadable without pool %c", c, s, pool)
				}
				writable = writable || s.State == Writable && s.Copies == 3 && left == len(s.Members)
			}
			if !writable {
				t.Errorf("%+v: no set takes writes without pool %c", c, pool)
			}
		}
	}
}

// TestDocumentedPoolShares checks that the manual's limits are the exact points up to which a plan lets
// the data of each class survive the loss of any pool.
func TestDocumentedPoolShares(t *testing.T) {
	manual, err := os.ReadFile("../../docs/volumes.md")
	if err != nil {
		t.Fatal(err)
	}
	for _, c := range []struct {
		name         string
		form         Set
		share, pools int
	}{
		{"copies=3", Set{Copies: 3}, 70, 2},
		{"copies=2", Set{Copies: 2}, 52, 2},
		{"ec=4+2", Set{Code: cluster.Code{K: 4, M: 2}}, 35, 3},
		{"ec=8+3", Set{Code: cluster.Code{K: 8, M: 3}}, 28, 4},
	} {
		row := fmt.Sprintf("| `%s` | %d%% | %d |", c.name, c.share, c.pools)
		if !strings.Contains(string(manual), row) || MaxPoolShare(&c.form) != c.share {
			t.Errorf("the manual lacks the row %q, or the advice names %d%%", row, MaxPoolShare(&c.form))
		}
		others := strings.Repeat("bcde", 25)
		for pools, want := range map[string]bool{
			strings.Repeat("a", c.share) + others[c.share:]:     true,
			strings.Repeat("a", c.share+1) + others[c.share+1:]: false,
			strings.Repeat("abcd"[:c.pools], 6):                 true,
			strings.Repeat("abcd"[:c.pools-1], 6):               false,
		} {
			if got := survivesEachPool(t, pools, c.form); got != want {
				t.Errorf("%s in the pools %s survives the loss of each: %v", c.name, pools, got)
			}
		}
	}
}

// survivesEachPool reports whether no full set of some form depends on a pool, once the plans have ended.
func survivesEachPool(t *testing.T, pools string, form Set) bool {
	in := &Input{Stores: storesIn(pools, 0)}
	if !form.Code.IsZero() {
		in.Codes = []cluster.Code{form.Code}
	}
	runPlans(t, in)
	poolOf := map[cluster.StoreID]string{}
	for _, s := range in.Stores {
		poolOf[s.ID] = s.Pool
	}
	sets := slices.DeleteFunc(in.Sets, func(s Set) bool {
		return s.Code != form.Code || form.Code.IsZero() && (s.Copies != form.Copies || len(s.Members) < int(s.Copies))
	})
	if len(sets) == 0 {
		t.Fatalf("the pools %s have no set like %+v", pools, form)
	}
	return !slices.ContainsFunc(sets, func(s Set) bool { return len(VitalPools(&s, poolOf)) > 0 })
}

// With two pools, two copies go to the same pool only while the other is down.
func TestTwoCopiesAreWritableWithoutAPool(t *testing.T) {
	in := &Input{Stores: storesIn("aaabbb", 0)}
	withinA := func(s Set) bool { return s.Copies == 2 && len(s.Members) == 2 && outside(in, s, "a") == 0 }
	runPlans(t, in)
	for i := range 3 {
		in.Stores[3+i].Up = false
	}
	for range 2 { // the sets must stay writable once they have data
		runPlans(t, in)
		if !slices.ContainsFunc(in.Sets, func(s Set) bool { return s.State == Writable && withinA(s) }) {
			t.Fatal("no set takes two copies without pool b")
		}
		fillFullSets(in)
	}
	in.Stores = storesIn("aaabbb", 0)
	runPlans(t, in)
	if i := slices.IndexFunc(in.Sets, func(s Set) bool { return (s.Used || s.State == Writable) && withinA(s) }); i >= 0 {
		t.Errorf("set %+v stays in one pool", in.Sets[i])
	}
}

// The first node of a new pool must not receive a copy of everything.
func TestSmallPoolAttractsNoData(t *testing.T) {
	in := &Input{Stores: storesIn("aaaaaa", 0)}
	runPlans(t, in)
	fillFullSets(in)
	in.Stores = storesIn("aaaaaab", 0)
	if moves := runPlans(t, in); moves != 0 {
		t.Errorf("%d sets moved", moves)
	}
}

// TestStandInsInOneRack loses one of two pools that are also the two racks. The sets that stand in
// for two copies must then be made once, and not by every plan.
func TestStandInsInOneRack(t *testing.T) {
	in := &Input{Stores: storesIn("ababab", 2)}
	runPlans(t, in)
	for i := range in.Stores {
		in.Stores[i].Up = in.Stores[i].Pool == "a"
	}
	runPlans(t, in)
	if !slices.ContainsFunc(in.Sets, func(s Set) bool { return s.State == Writable && s.Copies == 2 && outside(in, s, "a") == 0 }) {
		t.Error("no set takes two copies without pool b")
	}
}
