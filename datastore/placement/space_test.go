package placement

import (
	"errors"
	"testing"

	"pgregory.net/rapid"

	"github.com/hawserfs/hawser/cluster"
)

// Full sets cost attempts only until one is found that has room, however many of
// them there are.
func TestPutFindsRoom(t *testing.T) {
	var sets []SetInfo
	for i := range 10 {
		sets = append(sets, set(cluster.ReplicaSetID(i+1), 1, cluster.StoreID(i+1)))
	}
	w := newWorld(t, 10, sets...)
	for i := 1; i < 10; i++ {
		w.putErr[cluster.StoreID(i)] = cluster.ENOSPC
		w.local[cluster.StoreID(i)] = true // so that they come first
	}
	p := w.place()
	if pl, _ := w.mustPut(t, p); pl.Set != 10 {
		t.Fatalf("put to set %d", pl.Set)
	}
	// It was the same with stores of which it is known.
	for i := 1; i < 10; i++ {
		delete(w.putErr, cluster.StoreID(i))
		w.full[cluster.StoreID(i)] = true
	}
	if pl, abandoned := w.mustPut(t, w.place()); pl.Set != 10 || len(abandoned) != 0 {
		t.Fatalf("put to set %d, abandoned %v", pl.Set, abandoned)
	}
}

// What clients can't put any more, upkeep can.
func TestUpkeepIsNotFull(t *testing.T) {
	w := newWorld(t, 3, set(1, 3, 1, 2, 3))
	w.full[2] = true
	p := w.place()
	if _, _, err := p.Place(bg, 1, Options{Copies: 3}, w.alloc, data); !errors.Is(err, cluster.ENOSPC) {
		t.Errorf("a client's put: %v", err)
	}
	if !p.NoSpace(1, 3, cluster.AnyDisk) {
		t.Error("NoSpace says that there is")
	}
	if _, _, err := p.Place(bg, 1, Options{Copies: 3, Upkeep: true}, w.alloc, data); err != nil {
		t.Errorf("upkeep: %v", err)
	}
	// A put of upkeep that worked says nothing of clients'; one that didn't, does.
	w.full[2] = false
	w.putErr[2] = cluster.ENOSPC
	if _, _, err := p.Place(bg, 1, Options{Copies: 3}, w.alloc, data); !errors.Is(err, cluster.ENOSPC) {
		t.Errorf("a client's put: %v", err)
	}
	delete(w.putErr, 2)
	if _, _, err := p.Place(bg, 1, Options{Copies: 3, Upkeep: true}, w.alloc, data); err != nil {
		t.Errorf("upkeep after a client's: %v", err)
	}
	if !p.NoSpace(1, 3, cluster.AnyDisk) {
		t.Error("a put of upkeep makes room for clients")
	}
	w.putErr[2] = cluster.ENOSPC
	if _, _, err := p.Place(bg, 1, Options{Copies: 3, Upkeep: true}, w.alloc, data); !errors.Is(err, cluster.ENOSPC) {
		t.Errorf("upkeep on a full store: %v", err)
	}
	n := w.puts[2]
	if _, _, err := p.Place(bg, 1, Options{Copies: 3, Upkeep: true}, w.alloc, data); !errors.Is(err, cluster.ENOSPC) || w.puts[2] != n {
		t.Errorf("a store that had no room for upkeep was asked again at once (%v)", err)
	}
	if q := w.place(); q.NoSpace(1, 3, cluster.AnyDisk) {
		t.Error("nothing is known, and NoSpace says so")
	} else if _, _, err := q.Place(bg, 1, Options{Copies: 3, Upkeep: true}, w.alloc, data); err == nil || !q.NoSpace(1, 3, cluster.AnyDisk) {
		t.Error("what upkeep finds no room for, clients do", err)
	}
}

// Sets of two beside those of three are for when a store is down: a full one is
// no reason to have fewer copies.
func TestFullIsNoReasonForFewerCopies(t *testing.T) {
	sets := []SetInfo{set(1, 3, 1, 2, 3), set(2, 3, 1, 2), set(3, 3, 2, 3)}
	for _, tc := range []struct {
		name  string
		setup func(w *world)
		set   cluster.ReplicaSetID // 0: ENOSPC
	}{
		{"nothing", func(*world) {}, 1},
		{"full", func(w *world) { w.full[3] = true }, 0},
		{"full, and it is not known", func(w *world) { w.putErr[3] = cluster.ENOSPC }, 0},
		{"down", func(w *world) { w.down[3] = true }, 2},
		{"down and full", func(w *world) { w.down[3], w.full[3] = true, true }, 2},
		{"fails", func(w *world) { w.putErr[3] = cluster.EDISK }, 2},
		{"another is full, one is down", func(w *world) { w.down[3], w.full[1] = true, true }, 0},
		{"there is no set of three", func(w *world) { w.sets = w.sets[1:2] }, 2},
	} {
		run(t, tc.name, func(t *testing.T) {
			w := newWorld(t, 3, sets...)
			tc.setup(w)
			p := w.place()
			pl, _, err := p.Place(bg, 1, Options{Copies: 3}, w.alloc, data)
			switch {
			case tc.set != 0:
				if err != nil || pl.Set != tc.set || p.NoSpace(1, 3, cluster.AnyDisk) {
					t.Errorf("put to set %d, %v; want %d", pl.Set, err, tc.set)
				}
			case !errors.Is(err, cluster.ENOSPC):
				t.Errorf("put to set %d, %v; want ENOSPC", pl.Set, err)
			case !p.NoSpace(1, 3, cluster.AnyDisk):
				t.Error("NoSpace says that there is")
			}
		})
	}
}

func TestFit(t *testing.T) {
	d := func(node cluster.NodeID, bytes uint64) Disk { return Disk{Node: node, Bytes: bytes} }
	r := func(rack string, node cluster.NodeID, bytes uint64) Disk {
		return Disk{Node: node, Rack: rack, Bytes: bytes}
	}
	of := func(class cluster.DiskClass, d Disk) Disk { d.Class = class; return d }
	ssd := cluster.Class{Copies: 2, Disk: cluster.SSD}
	two, three := cluster.Class{Copies: 2}, cluster.Class{Copies: 3}
	code := cluster.Class{Copies: 3, Code: cluster.Code{K: 2, M: 1}}
	for _, tc := range []struct {
		what  string
		disks []Disk
		class cluster.Class
		want  uint64
	}{
		{"nothing", nil, three, 0},
		{"even, two copies", []Disk{d("a", 60), d("b", 60), d("c", 60)}, two, 90},
		{"even, three copies", []Disk{d("a", 60), d("b", 60), d("c", 60)}, three, 60},
		{"the fullest decides", []Disk{d("a", 60), d("b", 60), d("c", 7)}, three, 7},
		{"two copies do without it", []Disk{d("a", 60), d("b", 60), d("c", 7)}, two, 63},
		{"the largest is no use alone", []Disk{d("a", 1000), d("b", 10), d("c", 20)}, two, 30},
		{"four of three", []Disk{d("a", 40), d("b", 40), d("c", 40), d("d", 40)}, three, 53},
		{"disks of a node count together", []Disk{d("a", 30), d("a", 30), d("b", 60), d("c", 60)}, three, 60},
		{"fewer nodes than copies: by disk", []Disk{d("a", 30), d("a", 30), d("b", 60)}, three, 30},
		{"two nodes: one copy is on the fuller", []Disk{d("a", 60), d("a", 60), d("a", 60), d("b", 10)}, three, 10},
		{"a node takes no more shards than may be lost", []Disk{d("a", 60), d("a", 60), d("a", 60), d("a", 60), d("b", 5), d("b", 5), d("c", 60), d("c", 60)}, cluster.Class{Code: cluster.Code{K: 4, M: 2}}, 20},
		{"fewer disks than copies", []Disk{d("a", 30), d("b", 60)}, three, 30},
		{"by rack", []Disk{r("x", "a", 60), r("x", "b", 60), r("y", "c", 50)}, two, 50},
		{"too few racks: by node", []Disk{r("x", "a", 60), r("x", "b", 60), r("y", "c", 50)}, three, 50},
		{"shards", []Disk{d("a", 60), d("b", 60), d("c", 60)}, code, 120},
		{"on disks of the class alone", []Disk{of(cluster.SSD, d("a", 60)), of(cluster.HDD, d("a", 900)), of(cluster.SSD, d("b", 60)), d("c", 900)}, ssd, 60},
		{"on all disks", []Disk{of(cluster.SSD, d("a", 60)), of(cluster.HDD, d("b", 60)), d("c", 60)}, two, 90},
		{"no disk of the class", []Disk{of(cluster.HDD, d("a", 60)), d("b", 60)}, ssd, 0},
		{"too few disks for shards: copies", []Disk{d("a", 60), d("b", 50)}, code, 50},
	} {
		if got := Fit(tc.disks, tc.class); got != tc.want {
			t.Errorf("%s: %d, want %d", tc.what, got, tc.want)
		}
	}
}

// deepest is what filling unit by unit, into the emptiest first, comes to.
func TestDeepest(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		rooms := rapid.SliceOfN(rapid.Uint64Range(0, 30), 1, 6).Draw(t, "rooms")
		width := rapid.IntRange(1, len(rooms)).Draw(t, "width")
		left := append([]uint64(nil), rooms...)
		want := uint64(0)
		for ; ; want++ {
			used := map[int]bool{}
			for range width {
				best := -1
				for i, r := range left {
					if !used[i] && r > 0 && (best < 0 || r > left[best]) {
						best = i
					}
				}
				if best < 0 {
					break
				}
				used[best] = true
			}
			if len(used) < width {
				break
			}
			for i := range used {
				left[i]--
			}
		}
		if got := deepest(rooms, width); got != want {
			t.Fatalf("got %d, want %d", got, want)
		}
	})
}

// TestUpkeepSparesReserve checks that upkeep uses the reserve of repair only if no complete set has other room.
func TestUpkeepSparesReserve(t *testing.T) {
	w := newWorld(t, 4, set(1, 2, 1, 2), set(2, 2, 3, 4), set(3, 2, 3))
	w.local[1], w.full[2] = true, true
	for _, want := range []cluster.ReplicaSetID{2, 1} {
		placed, _, err := w.place().Place(bg, 1, Options{Copies: 2, MinCopies: 1, Upkeep: true}, w.alloc, data)
		if err != nil {
			t.Fatal(err)
		}
		if placed.Set != want {
			t.Errorf("upkeep went to set %d, want %d", placed.Set, want)
		}
		w.full[4] = true
	}
}

// TestSpaceBesideLostStore has free space only in a set whose other member is gone, and whose repair waits for
// space. A writer waits while that member is merely down, and gets ENOSPC once it is lost.
func TestSpaceBesideLostStore(t *testing.T) {
	for lost, want := range map[bool]cluster.Errno{false: cluster.EAGAIN, true: cluster.ENOSPC} {
		w := newWorld(t, 3, set(1, 2, 1, 2), set(2, 2, 1, 3))
		w.down[2], w.full[3] = true, true
		p := w.place()
		monitorOf(p).adjust = func(id cluster.StoreID, s *Status) { s.Lost = lost && id == 2 }
		if _, _, err := p.Place(bg, 1, Options{Copies: 2}, w.alloc, data); !errors.Is(err, want) {
			t.Errorf("with lost=%v, the put returns %v, want %v", lost, err, want)
		}
		if got := p.NoSpace(1, 2, cluster.AnyDisk); got != lost {
			t.Errorf("with lost=%v, NoSpace is %v", lost, got)
		}
	}
}
