package collect

import (
	"context"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/internal/mutation"
)

// A site has the blobs of one set on its members, and their leftovers from epoch 5 on store 9. The
// search for orphans does not visit that store.
type site struct {
	*fake
	home            Home
	blobs           []cluster.BlobID
	damaged         []cluster.StoreID
	full, abandoned bool
	repairing       bool
	lists           int // of store 9
}

func newSite(home Home, blobs, apart int) (*site, *Collector) {
	s := &site{fake: newFake(), home: home}
	s.home.Set = 1
	s.stores[4], s.stores[9] = map[cluster.BlobID]bool{}, map[cluster.BlobID]bool{}
	s.epochs = map[cluster.BlobID]uint32{}
	for n := range blobs {
		b := id(1 + n*apart)
		s.blobs = append(s.blobs, b)
		s.epochs[b] = 5
		s.put(b, home.Members...)
		s.put(b, 9)
	}
	return s, newCollector(Config{Volume: s, Stores: s, Moves: s, Inspector: s, Batch: 4, Parallel: 2})
}

func (s *site) Full(cluster.StoreID) bool { return s.full }

func (s *site) Intact(_ context.Context, id cluster.StoreID, _ cluster.BlobKey, _, _ uint32) bool {
	return !slices.Contains(s.damaged, id)
}

func (s *site) Home(b cluster.BlobID) (Home, bool) { return s.home, slices.Contains(s.blobs, b) }

// List gives store 9 the first shard of coded blobs.
func (s *site) List(ctx context.Context, id cluster.StoreID, g cluster.GroupID, after cluster.BlobKey, n int) ([]Copy, error) {
	copies, err := s.fake.List(ctx, id, g, after, n)
	if id == 9 {
		s.lists++
	}
	for i := range copies {
		copies[i].Key.Shard = min(1, s.home.Code.K)
	}
	return copies, err
}

func (s *site) Blobs(_ cluster.ReplicaSetID, after cluster.BlobID, n int) []cluster.BlobID {
	i, _ := slices.BinarySearch(s.blobs, after+1)
	return s.blobs[i:min(i+n, len(s.blobs))]
}

func (s *site) Unsettled() []cluster.ReplicaSetID { return []cluster.ReplicaSetID{1} }

func (s *site) Abandoned(cluster.ReplicaSetID, cluster.StoreID) bool { return s.abandoned }

func (s *site) Stuck(cluster.ReplicaSetID, []cluster.StoreID) bool { return !s.repairing }

func (s *site) Fence(_ context.Context, _ cluster.ReplicaSetID, epoch uint32) error {
	s.home.Epoch = epoch + 1
	return nil
}

func stepFor(t *testing.T, s *Schedule, d time.Duration) {
	t.Helper()
	for end := time.Now().Add(d); time.Now().Before(end); time.Sleep(s.Pause()) {
		if err := s.Step(bg); err != nil {
			t.Fatal(err)
		}
	}
}

// TestLeftoverRules sweeps a leftover of a read-only set. A leftover that must stay names the rule that
// keeps it, and must go once that rule is switched off.
func TestLeftoverRules(t *testing.T) {
	type ids = []cluster.StoreID
	const settled, everywhere, intact = mutation.CollectSettled, mutation.CollectEverywhere, mutation.CollectIntact
	code := cluster.Code{K: 2, M: 2}
	for name, x := range map[string]struct {
		members                 int
		code                    cluster.Code
		down, damaged, lacking  ids
		current, full, replaced bool
		repairing               bool
		keptBy                  mutation.Rule
	}{
		"an earlier epoch":            {members: 3},
		"the current epoch":           {members: 3, current: true, full: true, keptBy: settled},
		"all members are damaged":     {members: 2, damaged: ids{1, 2}, keptBy: intact},
		"a lone successor is damaged": {members: 1, damaged: ids{1}, replaced: true, keptBy: intact},
		"a successor lacks the blob":  {members: 2, lacking: ids{2}, replaced: true, keptBy: everywhere},
		"two members remain":          {members: 3, down: ids{1}},
		"one of these is damaged":     {members: 3, down: ids{1}, damaged: ids{3}, replaced: true, keptBy: intact},
		"one member remains":          {members: 2, down: ids{1}, keptBy: everywhere},
		"and the store is full":       {members: 2, down: ids{1}, full: true},
		"and that member is damaged":  {members: 2, down: ids{1}, full: true, damaged: ids{2}, keptBy: intact},
		"and repair is not stuck":     {members: 2, down: ids{1}, full: true, repairing: true, keptBy: everywhere},
		"no member remains":           {members: 2, down: ids{1, 2}, full: true, keptBy: everywhere},
		"a shard of this epoch":       {members: 4, code: code, current: true, full: true, keptBy: settled},
		"another shard is damaged":    {members: 4, code: code, damaged: ids{2}},
		"the same shard is damaged":   {members: 4, code: code, damaged: ids{1}, keptBy: intact},
		"a spare shard remains":       {members: 4, code: code, down: ids{1}},
		"no spare shard remains":      {members: 4, code: code, down: ids{1, 2}, keptBy: everywhere},
		"too few shards remain":       {members: 4, code: code, down: ids{1, 2, 3}, full: true, keptBy: everywhere},
	} {
		stays := func() bool {
			s, c := newSite(Home{Members: ids{1, 2, 3, 4}[:x.members], Code: x.code, Epoch: 6}, 1, 1)
			s.damaged, s.full, s.repairing = x.damaged, x.full, x.repairing
			if x.current {
				s.home.Epoch = 5
			}
			for _, m := range x.down {
				s.down[m] = true
			}
			for _, m := range x.lacking {
				clear(s.stores[m])
			}
			c.Sweep(1, 9, x.replaced)
			c.stepSweeps(bg, Pace{})
			return len(s.stores[9]) > 0
		}
		if got := stays(); got != (x.keptBy != 0) {
			t.Errorf("%s: the leftover stays: %v", name, got)
		}
		if x.keptBy != 0 && mutation.Enabled {
			mutation.Break(x.keptBy)
			if stays() {
				t.Errorf("%s: the leftover stays even without its rule", name)
			}
			mutation.Restore()
		}
	}
}

// TestSweepSeesLatestMembers makes a store a member in a commit that the collector has not yet applied.
func TestSweepSeesLatestMembers(t *testing.T) {
	s, c := newSite(Home{Members: []cluster.StoreID{1, 2}, Settled: true, Epoch: 4}, 1, 1)
	s.onSync = func() { s.home.Members[0] = 9 }
	c.Sweep(1, 9, false)
	c.stepSweeps(bg, Pace{})
	if s.synced != 1 || len(s.stores[9]) != 1 {
		t.Errorf("after %d syncs, the new member has %v", s.synced, s.stores[9])
	}
}

// TestSweepCostFollowsSet sweeps 10 blobs from a store that has 5,000.
func TestSweepCostFollowsSet(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, c := newSite(Home{Members: []cluster.StoreID{1, 2}, Settled: true}, 10, 500)
		for n := range 5000 {
			s.put(id(n+1), 9)
		}
		schedule := c.Schedule(Pace{})
		c.Sweep(1, 9, true)
		stepFor(t, schedule, 6*time.Second)
		if len(s.stores[9]) != 4990 || s.lists > 10 {
			t.Errorf("%d copies remain after %d listings", len(s.stores[9]), s.lists)
		}
	})
}

// TestAbandonedMoveIsFenced checks that an unfinished move keeps its copies while it may go on, or while
// its set needs them. Afterwards the set gets one new epoch, and the copies go.
func TestAbandonedMoveIsFenced(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, c := newSite(Home{Members: []cluster.StoreID{1, 2, 3}, Epoch: 5}, 10, 1)
		schedule := c.Schedule(Pace{})
		expect := func(copies int, epoch uint32) {
			t.Helper()
			stepFor(t, schedule, time.Minute)
			if len(s.stores[9]) != copies || s.home.Epoch != epoch {
				t.Fatalf("%d copies at epoch %d, want %d at epoch %d", len(s.stores[9]), s.home.Epoch, copies, epoch)
			}
		}
		s.down[1] = true
		c.Sweep(1, 9, false)
		expect(10, 5)
		s.abandoned, s.down[2] = true, true
		expect(10, 5)
		s.down[2] = false
		expect(0, 6)
	})
}

// TestNewLeaderSweepsFullStores checks that leftovers on a full store go before the first search begins.
func TestNewLeaderSweepsFullStores(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, c := newSite(Home{Members: []cluster.StoreID{1, 2}, Epoch: 6}, 10, 1)
		s.full, s.stores[3] = true, s.stores[9]
		stepFor(t, c.Schedule(Pace{Soon: time.Hour}), time.Minute)
		if len(s.stores[1]) != 10 || len(s.stores[3]) != 0 {
			t.Errorf("a member has %d copies, and the full store %d", len(s.stores[1]), len(s.stores[3]))
		}
	})
}
