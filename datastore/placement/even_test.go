package placement

import (
	"fmt"
	"slices"
	"testing"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/datastore/repair"
)

// singles returns a world with a set of one copy on each of n stores.
func singles(t *testing.T, n uint32) *world {
	w := newWorld(t, int(n))
	for i := range n {
		s := set(cluster.ReplicaSetID(i+1), 1, cluster.StoreID(i+1))
		s.Place, s.Places, s.Breadth = i, n, n
		w.sets = append(w.sets, s)
	}
	return w
}

// putMany puts 120 blobs, half of them on a cycle, and returns how many store 1 got.
func putMany(t *testing.T, w *world, p *Placement) int {
	t.Helper()
	clear(w.puts)
	for unit := range uint64(cycleLen) {
		for _, o := range []Options{{Copies: 1}, {Copies: 1, Cycle: Stripe{7, unit}}} {
			if _, _, err := p.Place(bg, 1, o, w.alloc, [][]byte{{1}}); err != nil {
				t.Fatal(err)
			}
		}
	}
	return w.puts[1]
}

// TestStoreAheadIsLastResort checks that a store that is ahead gets no blob, although it is local,
// until the others are full.
func TestStoreAheadIsLastResort(t *testing.T) {
	w := singles(t, 3)
	w.local[1] = true
	p := w.place()
	monitorOf(p).adjust = func(id cluster.StoreID, s *Status) { s.Ahead = id == 1 }
	if n := putMany(t, w, p); n != 0 {
		t.Errorf("it got %d blobs while the others had room", n)
	}
	w.full[2], w.full[3] = true, true
	if n := putMany(t, w, p); n != 2*cycleLen {
		t.Errorf("it got %d blobs while the others were full", n)
	}
}

// TestLocalStoreOfNarrowVolume checks that the only local store of a volume gets all blobs if the
// volume uses the whole cluster, and no more than its share if it uses a small part.
func TestLocalStoreOfNarrowVolume(t *testing.T) {
	w := singles(t, 10)
	w.local[1] = true
	p := w.place()
	monitorOf(p).usable = 10
	if n := putMany(t, w, p); n != 2*cycleLen {
		t.Errorf("in a small cluster, it got %d blobs", n)
	}
	monitorOf(p).usable = 1000
	if n := putMany(t, w, p); n == 0 || n > cycleLen/2 {
		t.Errorf("in a large cluster, it got %d blobs", n)
	}
}

// widestSpread fills nodes with the given sizes of disks to 90%, through the first node and on the
// planner's sets. It returns the largest difference between two disks at any time, in thousandths.
func widestSpread(t *testing.T, o Options, nodes [][]int) (spread int) {
	const blobsPerUnit = 200
	w := newWorld(t, 0)
	var in repair.Input
	total := 0
	for n, sizes := range nodes {
		for _, size := range sizes {
			id := cluster.StoreID(len(in.Stores) + 1)
			in.Stores = append(in.Stores, repair.Store{ID: id, Node: cluster.NodeID(fmt.Sprint(n)), Up: true, Capacity: uint64(size * blobsPerUnit)})
			w.local[id] = n == 0
			total += size * blobsPerUnit
		}
	}
	if !o.Code.IsZero() {
		in.Codes = []cluster.Code{o.Code}
	}
	var places uint32
	for i, s := range repair.NewPlan(&in).Put {
		if s.Copies == o.Copies && s.Code == o.Code {
			w.sets = append(w.sets, SetInfo{ID: cluster.ReplicaSetID(i + 1), Members: s.Members, Copies: s.Copies, Code: s.Code, Place: places})
			if len(s.Members) >= int(s.Copies) {
				places++
			}
		}
	}
	for i := range places {
		w.sets[i].Places = places
	}
	used, fills := make([]int, len(in.Stores)), make([]int, len(in.Stores))
	p := w.place()
	monitorOf(p).adjust = func(id cluster.StoreID, s *Status) { s.Fill, s.Measured = fills[id-1], true }
	for left := total * 9 / 10; left > 0; {
		if o.Cycle.Of != 0 {
			o.Cycle.Unit++
		}
		set, ok := (&put{p: p, opts: o}).next(w.sets)
		if !ok || set.reduced() {
			t.Fatalf("a put chose %+v", set)
		}
		for _, id := range set.Members {
			used[id-1]++
			fills[id-1] = 1000 * used[id-1] / int(in.Stores[id-1].Capacity)
			left--
		}
		spread = max(spread, slices.Max(fills)-slices.Min(fills))
	}
	return spread
}

// TestDisksFillEvenly checks that equal and unequal disks stay within five points of each other.
func TestDisksFillEvenly(t *testing.T) {
	alike := func(nodes int, sizes ...int) [][]int { return slices.Repeat([][]int{sizes}, nodes) }
	copies, cycled := Options{Copies: 3}, Options{Copies: 3, Cycle: Stripe{Of: 7}}
	for name, c := range map[string]struct {
		options Options
		nodes   [][]int
	}{
		"equal disks":         {copies, alike(4, 1, 1, 1, 1, 1)},
		"one large file":      {cycled, alike(4, 1, 1, 1, 1, 1)},
		"mixed disks":         {cycled, alike(4, 1, 1, 2, 2, 4)},
		"a few large disks":   {copies, alike(3, 1, 1, 1, 1, 3)},
		"larger nodes":        {cycled, append(alike(4, 1, 1, 1, 1), alike(2, 2, 2, 2, 2)...)},
		"one small node":      {cycled, append(alike(4, 3, 3), alike(1, 1, 1)...)},
		"one disk a node":     {copies, [][]int{{2}, {2}, {3}, {3}, {4}}},
		"coded, larger nodes": {Options{Copies: 1, Code: cluster.Code{K: 4, M: 2}}, append(alike(6, 2, 2), alike(3, 3, 3)...)},
		"coded":               {Options{Copies: 1, Code: cluster.Code{K: 4, M: 2}}, alike(9, 1, 1, 1, 1)},
		"coded, mixed disks":  {Options{Copies: 1, Code: cluster.Code{K: 4, M: 2}}, alike(9, 1, 1, 2, 2)},
		"108 mixed disks":     {cycled, alike(9, slices.Repeat([]int{1, 2}, 6)...)},
	} {
		spread := widestSpread(t, c.options, c.nodes)
		t.Logf("%s: %.1f points", name, float64(spread)/10)
		if spread > 50 {
			t.Errorf("%s: the disks are more than five points apart", name)
		}
	}
}

// TestBusyEmptyStore checks that an empty store attracts blobs only while it keeps up and works.
func TestBusyEmptyStore(t *testing.T) {
	w := singles(t, 2)
	p := w.place()
	monitorOf(p).adjust = func(id cluster.StoreID, s *Status) { s.Fill, s.Measured = 500*int(id-1), true }
	want := func(when string, id cluster.ReplicaSetID) {
		t.Helper()
		if got := (&put{p: p}).evenOut(w.sets[1], w.sets); got.ID != id {
			t.Errorf("while the empty store is %s, a blob goes to set %d", when, got.ID)
		}
	}
	want("idle", 1)
	uneven := monitorOf(p).adjust
	monitorOf(p).adjust = func(id cluster.StoreID, s *Status) { s.Fill, s.Measured = 500+evenMargin*int(id), true }
	want("hardly emptier", 2)
	monitorOf(p).adjust = uneven
	p.stores.get(1).busy.Store(maxExtraLoad + 1)
	want("busy", 2)
	p.stores.get(1).busy.Store(0)
	p.stores.get(1).failed.set()
	want("broken", 2)
}
