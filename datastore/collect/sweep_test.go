package collect

import (
	"context"
	"errors"
	"maps"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hawserfs/hawser/cluster"
)

// A mixedSite is a site whose blobs can differ, and whose requests can fail.
type mixedSite struct {
	*site
	homes   map[cluster.BlobID]Home // of the blobs that differ from the site's
	corrupt map[cluster.BlobID]bool // on all members
	failing map[string]bool         // the names of methods
	latency time.Duration           // of a read
	fences  []uint32                // the epochs that were asked for

	mu                 sync.Mutex
	reading, most, all int // reads
}

const testLen, testCRC = 1000, 77

// newMixedSite returns a site of the members 1 and 2, at epoch 6.
func newMixedSite(blobs, apart int, settled bool) (*mixedSite, *Collector) {
	s, _ := newSite(Home{Members: []cluster.StoreID{1, 2}, Epoch: 6, Len: testLen, CRC: testCRC, Settled: settled}, blobs, apart)
	m := &mixedSite{site: s, homes: map[cluster.BlobID]Home{}, corrupt: map[cluster.BlobID]bool{}, failing: map[string]bool{}}
	return m, newCollector(Config{Volume: m, Stores: m, Moves: m, Inspector: m, Batch: 8, Parallel: 2})
}

func (m *mixedSite) Home(b cluster.BlobID) (Home, bool) {
	if h, ok := m.homes[b]; ok {
		return h, len(h.Members) > 0
	}
	return m.site.Home(b)
}

func (m *mixedSite) Has(ctx context.Context, id cluster.StoreID, key cluster.BlobKey, length, crc uint32) bool {
	return length == testLen && crc == testCRC && m.site.Has(ctx, id, key, length, crc)
}

func (m *mixedSite) Intact(_ context.Context, _ cluster.StoreID, key cluster.BlobKey, length, crc uint32) bool {
	m.mu.Lock()
	m.all++
	m.reading++
	m.most = max(m.most, m.reading)
	m.mu.Unlock()
	time.Sleep(m.latency)
	m.mu.Lock()
	defer m.mu.Unlock()
	m.reading--
	return length == testLen && crc == testCRC && !m.corrupt[key.Blob]
}

func (m *mixedSite) result(method string) error {
	if m.failing[method] {
		return cluster.EIO
	}
	return nil
}

func (m *mixedSite) Sync(ctx context.Context) error {
	return errors.Join(m.site.Sync(ctx), m.result("Sync"))
}

// List also returns its copies when it fails.
func (m *mixedSite) List(ctx context.Context, id cluster.StoreID, g cluster.GroupID, after cluster.BlobKey, n int) ([]Copy, error) {
	copies, err := m.site.List(ctx, id, g, after, n)
	return copies, errors.Join(err, m.result("List"))
}

func (m *mixedSite) DeleteMoved(ctx context.Context, id cluster.StoreID, g cluster.GroupID, copies []Copy) error {
	if err := m.result("DeleteMoved"); err != nil {
		return err
	}
	return m.site.DeleteMoved(ctx, id, g, copies)
}

func (m *mixedSite) Fence(ctx context.Context, set cluster.ReplicaSetID, epoch uint32) error {
	m.fences = append(m.fences, epoch)
	if err := m.result("Fence"); err != nil {
		return err
	}
	return m.site.Fence(ctx, set, epoch)
}

// left returns the numbers of the blobs that store 9 still has.
func (m *mixedSite) left() (ns []int) {
	for _, b := range slices.Sorted(maps.Keys(m.stores[9])) {
		ns = append(ns, int(b.Counter()))
	}
	return ns
}

// sweep runs a sweep of store 9 to its end.
func (m *mixedSite) sweep(c *Collector, replaced bool) {
	c.Sweep(1, 9, replaced)
	for c.stepSweeps(bg, Pace{}) {
	}
}

// TestEachLeftoverIsJudgedAlone puts one leftover that must stay at each position of a batch. Exactly the others must go.
func TestEachLeftoverIsJudgedAlone(t *testing.T) {
	for name, keep := range map[string]func(*mixedSite, cluster.BlobID){
		"its members are damaged": func(m *mixedSite, b cluster.BlobID) { m.corrupt[b] = true },
		"the first member lacks":  func(m *mixedSite, b cluster.BlobID) { delete(m.stores[1], b) },
		"the last member lacks":   func(m *mixedSite, b cluster.BlobID) { delete(m.stores[2], b) },
		"a move counts on it":     func(m *mixedSite, b cluster.BlobID) { m.epochs[b] = 6 },
		"it is stranded":          func(m *mixedSite, b cluster.BlobID) { m.homes[b] = Home{} },
		"the store is its member": func(m *mixedSite, b cluster.BlobID) {
			home := m.home
			home.Members = []cluster.StoreID{1, 9}
			m.homes[b] = home
		},
		"its members have other contents": func(m *mixedSite, b cluster.BlobID) {
			home := m.home
			home.CRC++
			m.homes[b] = home
		},
	} {
		for parallel := range 3 {
			for n := 1; n <= 4; n++ {
				for _, search := range []bool{false, true} {
					m, c := newMixedSite(4, 1, false)
					c.cfg.Parallel = parallel
					keep(m, id(n))
					if !search {
						m.sweep(c, false)
					} else if _, err := c.StepOrphans(bg, 9); err != nil {
						t.Fatal(err)
					}
					if left := m.left(); !slices.Equal(left, []int{n}) || c.Counters().Moved != 3 {
						t.Errorf("%s, parallel %d, search %v: %v remain, want blob %d; %+v", name, parallel, search, left, n, c.Counters())
					}
				}
			}
		}
	}
}

// TestEachOrphanIsJudgedAlone searches one batch in which orphans lie between copies that must stay.
func TestEachOrphanIsJudgedAlone(t *testing.T) {
	f := newFake()
	for n := 1; n <= 9; n++ {
		f.put(id(n), 2)
	}
	f.records[id(2)], f.queue[1][id(4)], f.queue[2][id(6)], f.queue[2][id(7)], f.low = true, 1, 1, 1, 9
	if _, err := f.collector(10).StepOrphans(bg, 2); err != nil {
		t.Fatal(err)
	}
	if want := []string{"2 1-0", "2 3-0", "2 5-0", "2 8-0"}; !slices.Equal(f.deleted, want) {
		t.Errorf("%q were deleted, want %q", f.deleted, want)
	}
}

// TestReadsOfSweep checks that members read their copies a few at a time, and not at all just after a move has verified
// them. A new term of leadership no longer trusts that move.
func TestReadsOfSweep(t *testing.T) {
	for name, x := range map[string]struct {
		replaced, newTerm bool
		reads, most       int
	}{
		"no move":        {reads: 8, most: 2},
		"a move":         {replaced: true},
		"an ancient one": {replaced: true, newTerm: true, reads: 8, most: 2},
	} {
		synctest.Test(t, func(t *testing.T) {
			m, c := newMixedSite(8, 1, true)
			m.latency = time.Millisecond
			c.Sweep(1, 9, x.replaced)
			if x.newTerm {
				c.Schedule(Pace{})
			}
			c.stepSweeps(bg, Pace{Orphans: time.Hour})
			if len(m.left()) > 0 || m.all != x.reads || m.most != x.most {
				t.Errorf("%s: %v remain after %d reads, %d at a time", name, m.left(), m.all, m.most)
			}
		})
	}
}

// TestFailedSweepDeletesNothing checks that a sweep ends at a failure, and leaves the store to the search.
func TestFailedSweepDeletesNothing(t *testing.T) {
	for _, method := range []string{"List", "Sync", "DeleteMoved"} {
		m, c := newMixedSite(20, 1, true)
		m.failing[method] = true
		m.sweep(c, false)
		if len(m.left()) != 20 || c.Counters() != (Counters{Errors: 1}) || !c.missed[9] || m.lists != 1 {
			t.Errorf("%s fails: %d copies remain after %d listings; %+v", method, len(m.left()), m.lists, c.Counters())
		}
		if _, err := c.StepOrphans(bg, 9); !errors.Is(err, cluster.EIO) || len(m.left()) != 20 {
			t.Errorf("%s fails: the search returns %v, and leaves %d copies", method, err, len(m.left()))
		}
		clear(m.failing)
		clear(c.missed)
		m.sweep(c, false)
		if len(m.left()) != 0 || c.Counters().Errors != 2 || c.missed[9] {
			t.Errorf("%s works again: %d copies remain; %+v", method, len(m.left()), c.Counters())
		}
	}
}

// TestSweepKeepsToItsSet sweeps one set from a store that also has leftovers of another, over many pages. A move
// verifies only the blobs of its own set, so the others must not go on its word.
func TestSweepKeepsToItsSet(t *testing.T) {
	const blobs, apart = 3 * sweepPage, 20
	m, c := newMixedSite(blobs, apart, true)
	c.cfg.Batch = blobs / 2
	other := m.home
	other.Set = 2
	for n := 1; n <= blobs*apart; n++ {
		if !m.stores[9][id(n)] {
			m.homes[id(n)] = other
			m.put(id(n), 1, 2, 9)
		}
	}
	m.sweep(c, true)
	if left := m.left(); len(left) != blobs*(apart-1) || slices.ContainsFunc(left, func(n int) bool { return n%apart == 1 }) {
		t.Errorf("%d copies remain, want only the %d of the other set", len(left), blobs*(apart-1))
	}
	if m.synced != 2 {
		t.Errorf("two batches made %d syncs", m.synced)
	}
}

// TestSweepEndsEarly checks that a sweep lists no more once a batch shows that nothing else can go.
func TestSweepEndsEarly(t *testing.T) {
	for name, x := range map[string]struct {
		prepare      func(*mixedSite, *Collector)
		lists, syncs int
	}{
		"the store has no copies": {func(m *mixedSite, _ *Collector) { clear(m.stores[9]) }, 1, 0},
		"the store is a member":   {func(m *mixedSite, _ *Collector) { m.home.Members[0] = 9 }, 1, 1},
		"a move holds all copies": {func(m *mixedSite, _ *Collector) { m.home.Epoch = 5 }, 1, 1},
		"a move holds one copy":   {func(m *mixedSite, _ *Collector) { m.epochs[id(3)] = 6 }, 1, 1},
		"the store is down":       {func(m *mixedSite, _ *Collector) { m.down[9] = true }, 0, 0},
		"nothing ends it":         {func(m *mixedSite, _ *Collector) { m.corrupt[id(1)] = true }, 3, 3},
		"a batch stays":           {func(m *mixedSite, _ *Collector) { clear(m.stores[2]) }, 3, 3},
	} {
		m, c := newMixedSite(20, 1, false)
		c.Sweep(1, 9, false)
		x.prepare(m, c)
		for c.stepSweeps(bg, Pace{}) {
		}
		if m.lists != x.lists || m.synced != x.syncs {
			t.Errorf("%s: %d listings and %d syncs, want %d and %d", name, m.lists, m.synced, x.lists, x.syncs)
		}
	}
}

// TestPaceOfSweeps checks that a sweep spares the reads that have just looked up the old members, and
// that it then works in short steps without pauses.
func TestPaceOfSweeps(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m, c := newMixedSite(40, 1, true)
		m.latency = 100 * time.Millisecond // a batch takes 0.4 s
		s := c.Schedule(Pace{Garbage: 10 * time.Second, Orphans: 2 * time.Second, Soon: time.Hour})
		c.Sweep(1, 9, false)
		for _, step := range []struct {
			after time.Duration
			left  int
			more  bool
		}{{9 * time.Second, 40, false}, {time.Second, 24, true}, {0, 8, true}, {0, 0, false}} {
			time.Sleep(step.after)
			if err := s.Step(bg); err != nil || len(m.left()) != step.left || (s.Pause() == 0) != step.more {
				t.Fatalf("%d copies remain before a pause of %v (%v), want %+v", len(m.left()), s.Pause(), err, step)
			}
		}
	})
}

// TestHeldCopies checks when the collector ends a move that seems abandoned, and that it ends no other.
func TestHeldCopies(t *testing.T) {
	const grace = time.Minute
	for name, x := range map[string]struct {
		meanwhile func(*mixedSite, *Collector)
		after     time.Duration
		fences    []uint32
		held      bool
		left      int
	}{
		"within the grace":  {func(*mixedSite, *Collector) {}, grace - 1, nil, true, 3},
		"after the grace":   {func(*mixedSite, *Collector) {}, grace, []uint32{5}, false, 0},
		"the move has gone": {func(m *mixedSite, _ *Collector) { m.home.Settled = true }, 0, nil, false, 0},
		"the move goes on":  {func(m *mixedSite, _ *Collector) { m.abandoned = false }, grace, nil, true, 3},
		"the fence fails":   {func(m *mixedSite, _ *Collector) { m.failing["Fence"] = true }, grace, []uint32{5}, true, 3},
		"a new term":        {func(_ *mixedSite, c *Collector) { c.Schedule(Pace{}) }, grace, nil, false, 3},
		"the store is a member now": {func(m *mixedSite, _ *Collector) {
			m.home.Members[0] = 9
		}, grace, nil, false, 3},
		"the copy is met again": {func(m *mixedSite, c *Collector) {
			time.Sleep(grace - 1)
			m.sweep(c, false)
		}, 1, []uint32{5}, false, 0},
	} {
		synctest.Test(t, func(t *testing.T) {
			m, c := newMixedSite(3, 1, false)
			m.home.Epoch, m.abandoned = 5, true
			m.sweep(c, false)
			x.meanwhile(m, c)
			time.Sleep(x.after)
			c.reviewHeld(bg, grace)
			held := len(c.held) > 0
			c.stepSweeps(bg, Pace{})
			if !slices.Equal(m.fences, x.fences) || held != x.held || len(m.left()) != x.left {
				t.Errorf("%s: got the fences %v, held %v, and %d copies", name, m.fences, held, len(m.left()))
			}
		})
	}
}

func TestSweepsAreBounded(t *testing.T) {
	m, c := newMixedSite(1, 1, false)
	m.down[4] = true
	c.Sweep(1, 4, false)
	if len(c.sweeps) > 0 {
		t.Error("a store that is down gets a sweep")
	}
	for set := range cluster.ReplicaSetID(maxSweeps + 1) {
		c.Sweep(set, 9, false)
		c.hold(&leftover{store: 9, home: Home{Set: set}})
	}
	if len(c.sweeps) != maxSweeps || len(c.held) != maxSweeps {
		t.Errorf("there are %d sweeps and %d held places", len(c.sweeps), len(c.held))
	}
}

// An indexedFake knows which sets have garbage, and counts how often it is asked.
type indexedFake struct {
	*fake
	asked int
}

func (f *indexedFake) SetsWithGarbage() []Set {
	f.asked++
	return slices.DeleteFunc(slices.Clone(f.sets), func(s Set) bool { return len(f.queue[s.ID]) == 0 })
}

// TestIndexSparesIdleVolume checks that a volume without garbage is not asked again until it has
// changed, and that each set's later garbage is still deleted.
func TestIndexSparesIdleVolume(t *testing.T) {
	f := &indexedFake{fake: newFake()}
	c, now := newCollector(Config{Volume: f, Stores: f, Delay: time.Minute}), time.Unix(1000, 0)
	steps := func() {
		for range 5 {
			now = now.Add(time.Minute)
			if _, err := c.StepGarbage(bg, now); err != nil {
				t.Fatal(err)
			}
		}
	}
	f.index = 10
	steps()
	if f.asked != 1 {
		t.Errorf("an idle volume was asked %d times", f.asked)
	}
	f.index++
	f.queue[1][id(1)], f.queue[2][id(2)] = f.index, f.index
	steps()
	if want := []string{"1 1-0", "2 1-0", "2 2-0", "3 2-0"}; !slices.Equal(f.deleted, want) {
		t.Errorf("%q were deleted, want %q", f.deleted, want)
	}
	if len(c.none) > 0 {
		t.Errorf("the collector remembers the sets %v", c.none)
	}
}

// TestEmptiedSetIsForgotten gives two sets garbage, a minute apart. The collector notes when the garbage of each
// is due, and must drop that note once the set has no garbage.
func TestEmptiedSetIsForgotten(t *testing.T) {
	f := &indexedFake{fake: newFake()}
	c := newCollector(Config{Volume: f, Stores: f, Delay: time.Minute})
	for minute, wantNotes := range []int{0, 2, 1, 0} {
		f.index++
		if minute < 2 {
			f.queue[f.sets[minute].ID][id(minute)] = f.index
		}
		if _, err := c.StepGarbage(bg, dueAt.Add(time.Duration(minute)*time.Minute)); err != nil {
			t.Fatal(err)
		}
		if minute > 0 && len(c.none) != wantNotes {
			t.Errorf("in minute %d, the collector has the notes %v", minute, c.none)
		}
	}
}

// TestSweepListsEachCopyOnce sweeps one batch whose copies fill several pages.
func TestSweepListsEachCopyOnce(t *testing.T) {
	const blobs = 3*sweepPage + 1
	m, c := newMixedSite(blobs, 1, true)
	c.cfg.Batch = blobs
	m.sweep(c, false)
	if len(m.left()) > 0 || c.Counters().Moved != blobs || m.lists != 4 {
		t.Errorf("%v remain after %d listings; %+v", m.left(), m.lists, c.Counters())
	}
}

// TestNewLeaderSweepsOnlyFullStores checks that the other stores wait for the search.
func TestNewLeaderSweepsOnlyFullStores(t *testing.T) {
	for full, want := range map[bool]int{false: 0, true: 3} {
		m, c := newMixedSite(1, 1, false)
		m.full = full
		c.Schedule(Pace{})
		if len(c.sweeps) != want {
			t.Errorf("full %v: got %d sweeps, want %d", full, len(c.sweeps), want)
		}
	}
}

// TestBookmarkIsUsedOnce resumes a search on the first store. The search that follows must cover what was skipped,
// although the bookmark could not be removed.
func TestBookmarkIsUsedOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFake()
		f.low = 100
		for n := 1; n <= 4; n++ {
			f.put(id(n), 1)
		}
		marks := fixedBookmark{Store: 1, After: cluster.BlobKey{Blob: id(2)}}
		c := newCollector(Config{Volume: f, Stores: f, Bookmarks: marks})
		stepFor(t, c.Schedule(Pace{}), time.Minute)
		if want := []string{"1 3-0", "1 4-0", "1 1-0", "1 2-0"}; !slices.Equal(f.deleted, want) {
			t.Errorf("%q were deleted, want %q", f.deleted, want)
		}
		if got := c.progress(); got != "0 blobs deleted" {
			t.Errorf("after the search, the progress is %q", got)
		}
	})
}

// A fixedBookmark is that of a volume without room for metadata.
type fixedBookmark Bookmark

func (b fixedBookmark) Load() Bookmark { return Bookmark(b) }

func (fixedBookmark) Save(context.Context, Bookmark) error { return cluster.ENOSPC }
