package segment

import (
	"cmp"
	"slices"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/datastore/checksum"
	"github.com/hawserfs/hawser/internal/idsum"
)

// TestKeySum compares each group's sum with that of the keys which the store should have, after each
// kind of change and each way to open it. A census that finds equal sums lists nothing.
func TestKeySum(t *testing.T) {
	fs := vfs.NewMem()
	s := open(t, fs)
	shard := key(0)
	shard.Shard = 2
	expect := func(when string, ns ...int) {
		t.Helper()
		want := map[cluster.GroupID]uint64{shard.Group: idsum.OfShard(idsum.Hash(uint64(shard.Blob)), 2)}
		for _, n := range ns {
			want[key(n).Group] += idsum.OfShard(idsum.Hash(uint64(key(n).Blob)), 0)
		}
		for g := range cluster.GroupID(5) {
			if got, err := s.KeySum(g); got != want[g] || err != nil {
				t.Errorf("%s, group %d has the sum %x (%v), want %x", when, g, got, err, want[g])
			}
		}
	}
	if err := s.Put(bg, shard, Meta{}, checksum.Sums(nil).Append(content(0)), content(0)); err != nil {
		t.Fatal(err)
	}
	mustPut(t, s, ints(0, 30)...)
	mustPut(t, s, 5)
	expect("after the puts", ints(0, 30)...)
	mustDelete(t, s, 0, 1, 1, 2, 3, 99)
	damage(t, s, fs, 7, false)
	mustReplace(t, s, true, 7)
	expect("after the deletions", ints(4, 30)...)
	reopen := func(change func()) {
		mustClose(t, s)
		change()
		s = open(t, fs)
	}
	reopen(func() {})
	expect("from the summary", ints(4, 30)...)
	reopen(func() { removeIndex(t, fs) })
	expect("from the log", ints(4, 30)...)
	mustClose(t, s)
	if _, err := s.KeySum(1); err == nil {
		t.Error("a closed store has a sum")
	}
}

// TestPlaces checks that the places order the blobs as they were put, across segments.
func TestPlaces(t *testing.T) {
	s := open(t, vfs.NewMem())
	order := ints(0, 30)
	slices.Reverse(order)
	mustPut(t, s, order...)
	var keys []cluster.BlobKey
	places := map[cluster.BlobKey]Place{}
	err := s.Places(cluster.BlobKey{}, func(k cluster.BlobKey, p Place) bool {
		keys, places[k] = append(keys, k), p
		return true
	})
	if err != nil || len(keys) != len(order) {
		t.Fatalf("got %d places: %v", len(keys), err)
	}
	byPlace := slices.SortedFunc(slices.Values(keys), func(a, b cluster.BlobKey) int { return cmp.Compare(places[a], places[b]) })
	for i, n := range order {
		if byPlace[i] != key(n) {
			t.Fatalf("blob %v has place %d, want blob %d", byPlace[i], i, n)
		}
	}
	var page []cluster.BlobKey
	err = s.Places(keys[4], func(k cluster.BlobKey, _ Place) bool {
		page = append(page, k)
		return len(page) < 3
	})
	if err != nil || !slices.Equal(page, keys[5:8]) {
		t.Errorf("got the page %v (%v), want %v", page, err, keys[5:8])
	}
	mustClose(t, s)
	if err := s.Places(cluster.BlobKey{}, nil); err == nil {
		t.Error("a closed store has places")
	}
}
