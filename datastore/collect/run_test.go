package collect

import (
	"context"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hawserfs/hawser/cluster"
)

// A crowd is a fake whose stores 1 to 3 list many live copies, among further stores that have none.
// One copy stands for a batch of 1,000.
type crowd struct {
	*fake
	batches  uint32 // on each member
	stores   int
	latency  time.Duration // of a listing
	lists    int
	busy     time.Duration
	finished int // how often the end of the last member was reached
	schedule *Schedule
}

func newCrowd(batches uint32, stores int) *crowd {
	c := &crowd{fake: newFake(), batches: batches, stores: stores, latency: 15 * time.Millisecond}
	c.schedule = newCollector(Config{Volume: c, Stores: c, Batch: 1}).Schedule(Pace{})
	return c
}

func (c *crowd) All() (ids []cluster.StoreID) {
	for id := c.stores; id > 0; id-- {
		ids = append(ids, cluster.StoreID(id))
	}
	return ids
}

func (c *crowd) List(_ context.Context, store cluster.StoreID, _ cluster.GroupID, after cluster.BlobKey, _ int) ([]Copy, error) {
	time.Sleep(c.latency)
	c.lists++
	c.busy += c.latency
	switch n := after.Blob.Counter(); {
	case c.broken[store]:
		return nil, cluster.EDISK
	case store <= 3 && n < c.batches:
		return []Copy{{Key: cluster.BlobKey{Blob: cluster.MakeBlobID(1, n+1)}}}, nil
	case store == 1:
		c.finished++
	}
	return nil, nil
}

// runUntil takes steps until done returns true, and returns how long that took.
func (c *crowd) runUntil(done func() bool) time.Duration {
	began := time.Now()
	for !done() {
		_ = c.schedule.Step(bg) // a broken store fails it
		time.Sleep(c.schedule.Pause())
	}
	return time.Since(began)
}

// search returns the time until the members have been searched once more.
func (c *crowd) search() time.Duration {
	before := c.finished
	return c.runUntil(func() bool { return c.finished > before })
}

// TestSearchOfManyBlobs searches three copies of 50 million blobs, among 2,400 stores.
func TestSearchOfManyBlobs(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCrowd(50_000, 2400)
		took := c.search()
		t.Logf("%d batches of %v took %v", c.lists, c.latency, took.Round(time.Minute))
		if took > 4*time.Hour || c.busy > took/4 || c.lists > 150_100 {
			t.Errorf("%d batches took %v, of which the search was busy for %v", c.lists, took, c.busy)
		}
	})
}

// TestIdleSearchCost checks that an idle volume averages at most one batch per Pace.Orphans, also
// while a store fails or is down, and that it is still searched again.
func TestIdleSearchCost(t *testing.T) {
	for name, prepare := range map[string]func(*crowd){
		"healthy": func(*crowd) {}, "broken": func(c *crowd) { c.broken[2] = true }, "down": func(c *crowd) { c.down[2] = true },
	} {
		synctest.Test(t, func(t *testing.T) {
			c := newCrowd(1000, 50)
			prepare(c)
			c.search()
			lists := c.lists
			period := c.search()
			if lists = c.lists - lists; period < time.Duration(lists)*2*time.Second || period > 2*time.Hour {
				t.Errorf("%s: %d batches in %v", name, lists, period)
			}
		})
	}
}

// TestWorkEndsTheRest checks that the next search of a large volume does not wait for the long
// rest of an idle one, when there is a reason to expect orphans.
func TestWorkEndsTheRest(t *testing.T) {
	for name, work := range map[string]func(*crowd){
		"commits":       func(c *crowd) { c.index += 3000 / copiesPerCommit },
		"a set changes": func(c *crowd) { c.sets[0].Epoch++ },
		"a store misses a deletion": func(c *crowd) {
			c.down[2], c.queue[1][id(1)] = true, c.index+1
			c.index++
			c.runUntil(func() bool { return len(c.queue[1]) == 0 })
			c.down[2] = false
		},
	} {
		synctest.Test(t, func(t *testing.T) {
			c := newCrowd(1000, 3)
			c.search()
			c.runUntil(func() bool { return !c.schedule.searching })
			work(c)
			if took := c.search(); took > 15*time.Minute {
				t.Errorf("%s: the next search ended after %v", name, took)
			}
		})
	}
}

type memoryBookmarks struct {
	mark  Bookmark
	saves int
}

func (b *memoryBookmarks) Load() Bookmark { return b.mark }

func (b *memoryBookmarks) Save(_ context.Context, mark Bookmark) error {
	b.mark = mark
	b.saves++
	return nil
}

// TestSearchResumes changes the leader halfway through a search. The new leader must repeat little of it,
// and then search everything once more.
func TestSearchResumes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const batches = 3 * 2000
		c, marks := newCrowd(batches/3, 3), &memoryBookmarks{}
		elect := func() {
			c.schedule = newCollector(Config{Volume: c, Stores: c, Batch: 1, Bookmarks: marks}).Schedule(Pace{})
		}
		elect()
		c.runUntil(func() bool { return c.lists > batches/2 })
		if got := c.schedule.c.progress(); !strings.Contains(got, "1 of 3 disks") {
			t.Errorf("the progress is %q", got)
		}
		elect()
		c.search()
		c.runUntil(func() bool { return !c.schedule.searching })
		t.Logf("%d listings and %d saves for %d batches", c.lists, marks.saves, batches)
		if c.lists < batches || c.lists > batches+bookmarkEvery+maxBurst || marks.saves > batches/bookmarkEvery+1 {
			t.Error("the search has cost too much, or has skipped copies")
		}
		if marks.mark != (Bookmark{}) {
			t.Errorf("the search has left the bookmark %+v", marks.mark)
		}
		c.lists = 0
		if took := c.search(); took > 10*time.Minute || c.lists < batches {
			t.Errorf("the next search took %v and %d listings", took, c.lists)
		}
	})
}

// TestReturningStoreIsSearchedAtOnce deletes garbage while a member is down. Its copies must go with the first
// step after its return, long before the next routine search, and its live copy must stay.
func TestReturningStoreIsSearchedAtOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFake()
		f.low = 1000
		c := newCollector(Config{Group: 3, Volume: f, Stores: f, Batch: 10, Delay: time.Second})
		s := c.Schedule(Pace{})
		run := func(steps int) {
			for range steps {
				if err := s.Step(bg); err != nil {
					t.Fatal(err)
				}
				time.Sleep(s.Pause())
			}
		}
		run(10) // the first search
		for n := range 25 {
			f.put(id(n), 1, 2)
			f.index++
			f.queue[1][id(n)] = f.index
		}
		f.put(id(30), 1, 2)
		f.records[id(30)] = true
		f.down[2] = true
		run(6)
		if len(f.queue[1]) > 0 || len(f.stores[2]) != 26 || len(c.Behind()) != 1 {
			t.Fatalf("%d blobs are queued, the store has %d copies, and %v are behind", len(f.queue[1]), len(f.stores[2]), c.Behind())
		}
		f.down[2] = false
		run(1)
		if len(f.stores[2]) != 1 || len(c.Behind()) > 0 {
			t.Errorf("the store has %d copies, and %v are behind", len(f.stores[2]), c.Behind())
		}
	})
}
