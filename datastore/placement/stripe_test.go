package placement

import (
	"slices"
	"testing"

	"github.com/hawserfs/hawser/cluster"
)

// stripeWorld has sets of two on n stores, each beside the next, with their places;
// and one of one, which has none.
func stripeWorld(t *testing.T, n int) *world {
	w := newWorld(t, n)
	for i := range n {
		s := set(cluster.ReplicaSetID(i+1), 2, cluster.StoreID(i+1), cluster.StoreID((i+1)%n+1))
		s.Place, s.Places = uint32(i), uint32(n)
		w.sets = append(w.sets, s)
	}
	w.sets = append(w.sets, set(cluster.ReplicaSetID(n+1), 2, 1))
	return w
}

func (w *world) stripe(t *testing.T, p *Placement, of, unit uint64) cluster.ReplicaSetID {
	t.Helper()
	pl, _, err := p.Place(bg, 1, Options{Copies: 2, Striped: true, Stripe: Stripe{of, unit}}, w.alloc, [][]byte{{1}})
	if err != nil {
		t.Fatal(err)
	}
	return pl.Set
}

// TestStripe: units in a row are on all sets, one after the other, the blobs of one
// unit on one; that is so for every front-end, in whatever order it has the sets. While
// a set can't be written to, its units are elsewhere, and the others where they were.
func TestStripe(t *testing.T) {
	const n, units = 7, 70
	w := stripeWorld(t, n)
	p := w.place()
	where := map[uint64]cluster.ReplicaSetID{}
	for u := range uint64(units) {
		where[u] = w.stripe(t, p, 5, u)
		if u > 0 && where[u] != where[u-1]%n+1 {
			t.Errorf("unit %d is on set %d, the one before on %d", u, where[u], where[u-1])
		}
		if home, ok := p.HomeSet(1, Options{Copies: 2, Striped: true, Stripe: Stripe{5, u}}); !ok || home != where[u] {
			t.Errorf("unit %d is on set %d, and its home is %d, %v", u, where[u], home, ok)
		}
	}
	if _, ok := p.HomeSet(1, Options{Copies: 2}); ok {
		t.Error("what is of no unit has a home")
	}
	w.local[3] = true
	slices.Reverse(w.sets)
	p = w.place()
	for u, id := range where {
		if got := w.stripe(t, p, 5, u); got != id {
			t.Errorf("another front-end puts unit %d to set %d, not %d", u, got, id)
		}
	}
	// elsewhere looks where units go while some sets can't be written to.
	elsewhere := func(why string, off ...cluster.ReplicaSetID) {
		t.Helper()
		p := w.place()
		moved := map[cluster.ReplicaSetID]int{}
		for u, id := range where {
			got := w.stripe(t, p, 5, u)
			switch again := w.stripe(t, p, 5, u); {
			case got != again:
				t.Errorf("%s: unit %d is on sets %d and %d", why, u, got, again)
			case !slices.Contains(off, id) && got != id:
				t.Errorf("%s: unit %d is on set %d, though %d takes it", why, u, got, id)
			case slices.Contains(off, id):
				moved[got]++
			}
		}
		for id, k := range moved {
			if slices.Contains(off, id) || id > n || k > 2*len(off)*units/n/(n-len(off))+1 {
				t.Errorf("%s: set %d has %d units of others: %v", why, id, k, moved)
			}
		}
	}
	all := w.sets
	w.sets = slices.DeleteFunc(slices.Clone(all), func(s SetInfo) bool { return s.ID == 4 })
	elsewhere("read-only", 4)
	w.sets = all
	w.full[2] = true // of sets 1 and 2
	elsewhere("full", 1, 2)
	w.full[2] = false
	w.down[6] = true
	elsewhere("down", 5, 6)
	w.down[6] = false
	// Where none of them can be, it is as without units.
	w.sets = []SetInfo{set(n+1, 2, 1)}
	if got := w.stripe(t, w.place(), 5, 1); got != n+1 {
		t.Errorf("the last resort is set %d", got)
	}
}

// TestStripeFull: a store that turns out to be full has the unit go to another set, all of it.
func TestStripeFull(t *testing.T) {
	w := stripeWorld(t, 4)
	p := w.place()
	home := w.stripe(t, p, 9, 0)
	w.putErr[cluster.StoreID(home)] = cluster.ENOSPC
	first := w.stripe(t, p, 9, 0)
	if first == home {
		t.Fatalf("set %d is full", home)
	}
	for range 5 {
		if got := w.stripe(t, p, 9, 0); got != first {
			t.Errorf("then it is on set %d, after %d", got, first)
		}
	}
}

// TestStripeSpread: the first units of many files are spread over the sets as evenly
// as by dice: chi-square with 9 degrees of freedom is above 28 once in a thousand.
func TestStripeSpread(t *testing.T) {
	const n, files = 10, 10_000
	w := stripeWorld(t, n)
	p := w.place()
	count := make([]float64, n+2)
	for ino := range uint64(files) {
		id, ok := p.HomeSet(1, Options{Copies: 2, Striped: true, Stripe: Stripe{ino + 1000, 0}})
		if !ok {
			t.Fatal("there is no set")
		}
		count[id]++
	}
	chi := 0.0
	for _, c := range count[1 : n+1] {
		chi += (c - files/n) * (c - files/n) / (files / n)
	}
	if chi > 28 {
		t.Errorf("chi-square %.1f: %v", chi, count)
	}
}

// Shards of a unit go to one set of the code, too.
func TestStripeCoded(t *testing.T) {
	w := stripeWorld(t, 5)
	code := cluster.Code{K: 2, M: 1}
	for i := range w.sets[:5] {
		s := &w.sets[i]
		s.Code, s.Members = code, []cluster.StoreID{cluster.StoreID(i + 1), cluster.StoreID((i+1)%5 + 1), cluster.StoreID((i+2)%5 + 1)}
	}
	p := w.place()
	var first cluster.ReplicaSetID
	for i := range uint64(12) {
		pl, _, err := p.Place(bg, 1, Options{Code: code, Striped: true, Stripe: Stripe{1, i / 2}}, w.alloc, [][]byte{pattern(70_000)})
		if i == 0 {
			first = pl.Set
		}
		if want := (first-1+cluster.ReplicaSetID(i/2))%5 + 1; err != nil || pl.Set != want {
			t.Fatalf("blob %d is on set %d, not %d: %v", i, pl.Set, want, err)
		}
	}
}
