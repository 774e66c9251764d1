package placement

import (
	"testing"

	"github.com/hawserfs/hawser/cluster"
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
			if _, _, err := p.Place(bg, 1, o, w.alloc, [][]byte{{1}}, nil); err != nil {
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
	p.cfg.Ahead = func(id cluster.StoreID) bool { return id == 1 }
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
	p.cfg.Stores = func(cluster.DiskClass) int { return 10 }
	if n := putMany(t, w, p); n != 2*cycleLen {
		t.Errorf("in a small cluster, it got %d blobs", n)
	}
	p.cfg.Stores = func(cluster.DiskClass) int { return 1000 }
	if n := putMany(t, w, p); n == 0 || n > cycleLen/2 {
		t.Errorf("in a large cluster, it got %d blobs", n)
	}
}
