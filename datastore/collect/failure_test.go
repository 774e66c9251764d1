package collect

import (
	"context"
	"errors"
	"slices"
	"testing"
	"time"

	"github.com/hawserfs/hawser/cluster"
)

// A flaky is a fake that lists the calls that change something, and can fail one kind of call.
type flaky struct {
	*fake
	failing string
	calls   []string
}

func (f *flaky) call(name string, do func() error) error {
	f.calls = append(f.calls, name)
	if name == f.failing {
		return cluster.EIO
	}
	return do()
}

func (f *flaky) Sync(ctx context.Context) error {
	return f.call("Sync", func() error { return f.fake.Sync(ctx) })
}

func (f *flaky) Collected(ctx context.Context, set cluster.ReplicaSetID, blobs []cluster.BlobID) error {
	if set != 1 {
		return f.fake.Collected(ctx, set, blobs)
	}
	return f.call("Collected", func() error { return f.fake.Collected(ctx, set, blobs) })
}

func (f *flaky) Delete(ctx context.Context, at cluster.StoreID, g cluster.GroupID, keys []cluster.BlobKey) error {
	return f.call("Delete", func() error { return f.fake.Delete(ctx, at, g, keys) })
}

func (f *flaky) DeleteMoved(ctx context.Context, at cluster.StoreID, g cluster.GroupID, copies []Copy) error {
	return f.call("DeleteMoved", func() error { return f.fake.DeleteMoved(ctx, at, g, copies) })
}

// dueAt is the time at which the garbage of dueCollector is due.
var dueAt = time.Unix(1000, 0)

// dueCollector returns a collector with batches of 2, for which the blobs that are queued at index 1 are due at dueAt.
func dueCollector(t *testing.T, f *flaky) *Collector {
	t.Helper()
	f.index = 1
	c := newCollector(Config{Volume: f, Stores: f, Batch: 2, Delay: time.Minute})
	if _, err := c.StepGarbage(bg, dueAt.Add(-time.Minute)); err != nil {
		t.Fatal(err)
	}
	f.index, f.looks = 2, 0
	return c
}

// TestGarbageBehindYoungBlobs queues due blobs behind a batch and a half of younger ones. One step must find
// exactly a batch of the due blobs, and the next the remaining blob, although the queue ends at the highest id.
func TestGarbageBehindYoungBlobs(t *testing.T) {
	f := &flaky{fake: newFake()}
	f.queue[1] = map[cluster.BlobID]uint64{id(1): 2, id(2): 2, id(3): 2, id(4): 1, id(5): 1, id(6): 1}
	c := dueCollector(t, f)
	for _, left := range []int{4, 3} {
		more, err := c.StepGarbage(bg, dueAt)
		if err != nil || more != (left == 4) || len(f.queue[1]) != left {
			t.Fatalf("got %v, %v and the queue %v, want %d blobs", more, err, f.queue[1], left)
		}
	}
	f.queue[1] = map[cluster.BlobID]uint64{^cluster.BlobID(1): 1, ^cluster.BlobID(0): 2}
	more, err := c.StepGarbage(bg, dueAt)
	if got := c.Counters(); err != nil || more || got != (Counters{Garbage: 4}) {
		t.Errorf("with the highest id: got %v, %v and %+v", more, err, got)
	}
}

// TestQueueCannotBeChanged lets the removal from one delete queue fail. The step must report that, count only the
// blobs of the other queue, and not ask to be repeated at once.
func TestQueueCannotBeChanged(t *testing.T) {
	f := &flaky{fake: newFake(), failing: "Collected"}
	f.queue[1][id(1)] = 1
	f.queue[2] = map[cluster.BlobID]uint64{id(2): 1, id(3): 1, id(4): 1}
	c := dueCollector(t, f)
	more, err := c.StepGarbage(bg, dueAt)
	if got := c.Counters(); more || !errors.Is(err, cluster.EIO) || got != (Counters{Garbage: 2, Errors: 1}) {
		t.Errorf("got %v, %v and %+v", more, err, got)
	}
}

// TestCancelledStep cancels a step before it has found or deleted the garbage of the first set. The step must
// stop there, and leave the garbage of both sets to the next step.
func TestCancelledStep(t *testing.T) {
	cancelled, cancel := context.WithCancel(bg)
	cancel()
	for name, queue := range map[string]map[cluster.BlobID]uint64{
		"during the scan":     {id(1): 2, id(2): 2, id(3): 1},
		"during the deletion": {id(3): 1},
	} {
		f := &flaky{fake: newFake(), failing: "Delete"}
		f.queue[1], f.queue[2][id(4)] = queue, 1
		c := dueCollector(t, f)
		_, err := c.StepGarbage(cancelled, dueAt)
		if !errors.Is(err, context.Canceled) || f.looks != 1 || c.Counters().Garbage != 0 {
			t.Errorf("%s: got %v and %+v after %d looks at the queues", name, err, c.Counters(), f.looks)
		}
		f.failing = ""
		_, err = c.StepGarbage(bg, dueAt)
		if err != nil || c.Counters().Garbage != 2 {
			t.Errorf("%s: the next step gives %v and %+v", name, err, c.Counters())
		}
	}
}

// TestFailedDeletionIsRemembered lets a store fail to delete garbage. The collector must note that this store,
// and no other, needs a search for orphans.
func TestFailedDeletionIsRemembered(t *testing.T) {
	f := &flaky{fake: newFake()}
	f.queue[1][id(1)], f.broken[2] = 1, true
	c := dueCollector(t, f)
	if _, err := c.StepGarbage(bg, dueAt); err != nil || c.missed[1] || !c.missed[2] {
		t.Errorf("got %v, and the stores %v are to be searched", err, c.missed)
	}
}

// TestSearchAfterMissedDeletion lets a store miss deletions during a search. The first must restart that search,
// and the second must not. The store must be behind until the search ends or fails.
func TestSearchAfterMissedDeletion(t *testing.T) {
	f := newFake()
	for n := range 5 {
		f.put(id(n), 2)
	}
	c := f.collector(2)
	search := func(wantDone bool, wantBehind ...cluster.StoreID) {
		t.Helper()
		done, _ := c.StepOrphans(bg, 2)
		if done != wantDone || !slices.Equal(c.Behind(), wantBehind) {
			t.Fatalf("done is %v, and %v are behind; want %v and %v", done, c.Behind(), wantDone, wantBehind)
		}
	}
	search(false)
	c.missDeletion(2)
	search(false, 2)
	search(false, 2)
	c.missDeletion(2)
	search(true)

	c.missDeletion(2)
	f.broken[2] = true
	search(false)
}

// TestSamplesAreBounded takes steps for ten times the delay, at twice its resolution. The collector must keep
// one sample for each unit of that resolution within the last delay.
func TestSamplesAreBounded(t *testing.T) {
	c := newFake().collector(10)
	for i := range time.Duration(20*maxSamples + 1) {
		if _, err := c.StepGarbage(bg, dueAt.Add(i*c.cfg.Delay/maxSamples/2)); err != nil {
			t.Fatal(err)
		}
	}
	if len(c.samples) != maxSamples+1 {
		t.Errorf("got %d samples, want %d", len(c.samples), maxSamples+1)
	}
}

// TestCallsOfSearch searches a store with an orphan, a moved copy or a live copy. The search must make only
// the calls that it needs, stop at a failure, and count only what it has deleted. Above all, it must delete
// nothing if it cannot learn of the latest commits.
func TestCallsOfSearch(t *testing.T) {
	orphan, moved, live := id(1), id(2), id(3)
	for name, x := range map[string]struct {
		blobs   []cluster.BlobID
		failing string
		calls   []string
		want    Counters
	}{
		"an empty store":      {},
		"a live copy":         {[]cluster.BlobID{live}, "", []string{"Sync"}, Counters{Listed: 1}},
		"an orphan":           {[]cluster.BlobID{orphan}, "", []string{"Sync", "Delete"}, Counters{Listed: 1, Orphans: 1}},
		"a moved copy":        {[]cluster.BlobID{moved}, "", []string{"Sync", "DeleteMoved"}, Counters{Listed: 1, Moved: 1}},
		"no quorum":           {[]cluster.BlobID{orphan, moved}, "Sync", []string{"Sync"}, Counters{Errors: 1}},
		"an orphan stays":     {[]cluster.BlobID{orphan}, "Delete", []string{"Sync", "Delete"}, Counters{Listed: 1, Errors: 1}},
		"a moved copy sticks": {[]cluster.BlobID{moved}, "DeleteMoved", []string{"Sync", "DeleteMoved"}, Counters{Listed: 1, Errors: 1}},
	} {
		f := &flaky{fake: newFake(), failing: x.failing}
		f.low, f.records[moved], f.records[live] = 100, true, true
		f.homes = map[cluster.BlobID]Home{moved: {Members: []cluster.StoreID{1}, Settled: true}}
		for _, b := range x.blobs {
			f.put(b, 1, 3)
		}
		c := newCollector(Config{Volume: f, Stores: f})
		done, err := c.StepOrphans(bg, 3)
		succeeds := x.failing == ""
		if done != succeeds || (err == nil) != succeeds || !slices.Equal(f.calls, x.calls) || c.Counters() != x.want {
			t.Errorf("%s: got %v, %v and %+v after the calls %v", name, done, err, c.Counters(), f.calls)
		}
	}
}

// TestCopyWithoutHomeStays checks that a copy stays if the volume does not vouch for the home that it returns.
// Here the blob has no record yet, and its writer may still commit it.
func TestCopyWithoutHomeStays(t *testing.T) {
	f := newFake()
	f.put(id(1), 1, 3)
	f.homes = map[cluster.BlobID]Home{id(1): {Members: []cluster.StoreID{1}, Settled: true}}
	if _, err := f.collector(10).StepOrphans(bg, 3); err != nil || !f.stores[3][id(1)] {
		t.Errorf("got %v, and the store has %v", err, f.stores[3])
	}
}

// TestQueuedBlobOnOtherStore queues a blob in a set of the stores 1 and 2. Reads go only to those, so a
// copy on store 3 is an orphan at once.
func TestQueuedBlobOnOtherStore(t *testing.T) {
	f := newFake()
	f.low, f.queue[1][id(1)] = 100, 1
	f.put(id(1), 1, 2, 3)
	c := f.collector(10)
	for _, at := range f.All() {
		if _, err := c.StepOrphans(bg, at); err != nil || f.stores[at][id(1)] != (at != 3) {
			t.Errorf("got %v, and store %d has %v", err, at, f.stores[at])
		}
	}
}
