package scrub

import (
	"bytes"
	"context"
	"os"
	"path/filepath"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/internal/idsum"
)

// counting returns a runner of store 1 that takes a census. Its pass has already run.
func (w *world) counting() *Runner {
	return w.runner(func(c *RunConfig) { c.Sync = func(context.Context) error { return nil } })
}

// TestCensus takes copies from a store after its pass, and makes the node's metadata as old as the
// store. A restart must restore them, and read no other copy.
func TestCensus(t *testing.T) {
	w := newWorld(t, 2)
	run(t, w.runner(), Status.over)
	var lost []cluster.BlobKey
	for n := range uint32(censusPage + 10) { // the copies span two pages
		k := key(2, n+1)
		w.put(k, 1, 2)
		if n%500 == 0 || n > censusPage {
			lost = append(lost, k)
		}
	}
	w.drop(1, lost...)
	w.stale = map[cluster.BlobKey]Want{}
	r := w.counting()
	if got := r.Completeness(); got != Unverified {
		t.Errorf("before the census: %q", got)
	}
	run(t, r, func(Status) bool { return r.Completeness() == Complete })
	if read, most := w.stores[0].Counters().Read, uint64(len(lost))<<15; w.fetch != len(lost) || read > most {
		t.Errorf("fetched %d of %d copies, and read %d bytes", w.fetch, len(lost), read)
	}
	w.mustHave()

	r = w.counting()
	run(t, r, func(Status) bool { return r.Completeness() == Complete })
	if w.fetch != len(lost) {
		t.Error("an ordinary restart has fetched a copy")
	}
}

// TestCensusSurvivesRestart loses a copy whose source is unavailable. The store must be incomplete,
// also straight after a restart, until the copy is restored.
func TestCensusSurvivesRestart(t *testing.T) {
	w := newWorld(t, 2)
	run(t, w.runner(), Status.over)
	k := key(1, 1)
	w.put(k, 1, 2)
	w.drop(1, k)
	w.drop(2, k)
	r := w.counting()
	run(t, r, func(s Status) bool { return len(s.State.Problems) > 0 && s.State.Incomplete })

	r = w.counting()
	if got := r.Completeness(); got != Incomplete {
		t.Errorf("after a restart: %q", got)
	}
	w.store(2, k, content(k))
	run(t, r, func(Status) bool { return r.Completeness() == Complete })
	w.mustHave()
}

// TestCensusWithUnavailableGroup takes copies of two groups from a store, and one group does not
// answer. The store must stay incomplete until that group's copy is restored too.
func TestCensusWithUnavailableGroup(t *testing.T) {
	w := newWorld(t, 2)
	run(t, w.runner(), Status.over)
	for _, k := range []cluster.BlobKey{key(1, 1), key(2, 1)} {
		w.put(k, 1, 2)
		w.drop(1, k)
	}
	r := w.runner(func(c *RunConfig) {
		c.Sync = func(context.Context) error { return nil }
		c.Scrubber = w.scrubber(1, func(c *Config) { c.Catalog = withoutGroup{w, 2} })
	})
	run(t, r, func(Status) bool {
		r.mu.Lock()
		defer r.mu.Unlock()
		return r.answered == r.requested
	})
	if got := r.Completeness(); got != Incomplete {
		t.Errorf("while a group does not answer: %q", got)
	}

	r = w.counting()
	run(t, r, func(Status) bool { return r.Completeness() == Complete })
	w.mustHave()
}

// summing is a SummingCatalog that counts the copies that it lists.
type summing struct {
	Catalog
	listed int
}

func (c *summing) List(ctx context.Context, store cluster.StoreID, after cluster.BlobKey, n int) ([]Want, error) {
	wants, err := c.Catalog.List(ctx, store, after, n)
	c.listed += len(wants)
	return wants, err
}

func (c *summing) KeySum(ctx context.Context, store cluster.StoreID, g cluster.GroupID) (sum uint64, known bool, _ error) {
	wants, err := c.Catalog.List(ctx, store, cluster.BlobKey{Group: g}, 1<<20)
	for _, w := range wants {
		sum += idsum.Hash(uint64(w.Key.Blob))
	}
	return sum, true, err
}

// TestCensusBySums restarts a store. The census must list nothing, until an orphan takes the place of a copy.
// It must then list only that group, and restore the copy.
func TestCensusBySums(t *testing.T) {
	w := newWorld(t, 2)
	run(t, w.runner(), Status.over)
	const copies = 30
	for n := range uint32(copies) {
		w.put(key(1, n), 1, 2)
		w.put(key(2, n), 1, 2)
	}
	listedAfterRestart := func() int {
		if err := w.stores[0].Close(); err != nil {
			t.Fatal(err)
		}
		w.stores[0] = openStore(t, w.fs[0], 0)
		catalog := &summing{Catalog: w}
		r := w.runner(func(c *RunConfig) {
			c.Sync = func(context.Context) error { return nil }
			c.Scrubber = w.scrubber(1, func(c *Config) { c.Catalog = catalog })
		})
		run(t, r, func(Status) bool { return r.Completeness() == Complete })
		return catalog.listed
	}
	if n := listedAfterRestart(); n != 0 {
		t.Errorf("the census of a complete store has listed %d copies", n)
	}
	w.drop(1, key(2, 7))
	w.store(1, key(2, 99), content(key(2, 7)))
	if n := listedAfterRestart(); n != copies {
		t.Errorf("the census has listed %d copies, want %d", n, copies)
	}
	w.mustHave()
}

func TestGoldenIncomplete(t *testing.T) {
	const golden = "../../testdata/golden/v7/store"
	s, err := load(vfs.Default, golden)
	if err != nil || !s.Incomplete {
		t.Fatalf("loaded %+v, %v", s, err)
	}
	dir := t.TempDir()
	if err := save(vfs.Default, dir, &s); err != nil {
		t.Fatal(err)
	}
	want, _ := os.ReadFile(filepath.Join(golden, fileName))
	if got, err := os.ReadFile(filepath.Join(dir, fileName)); err != nil || !bytes.Equal(got, want) {
		t.Errorf("saved %s, %v; want %s", got, err, want)
	}
}
