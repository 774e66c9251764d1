package jobs

import (
	"slices"
	"sync"
	"time"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/member"
	"github.com/hawserfs/hawser/datastore/repair"
	"github.com/hawserfs/hawser/datastore/segment"
)

const (
	// countAge is how long a count of the sets' bytes is used, for each group of sets. It must be short in a small
	// cluster, whose moves are quick. Balancing would overshoot by all the moves that the count lacks.
	countAge = 50 * time.Microsecond
	// Balancing begins when two disks of a class differ by over beginSpread of their capacity, and ends at endSpread,
	// which the planner can reach. Without that gap, the writes of clients would keep starting it again.
	beginSpread, endSpread = repair.BeginSpread, 0.04
	// overheadPeriod is longer than a store keeps the space of deleted blobs.
	overheadPeriod = 15 * time.Second
	// maxDoublings bounds the wait for a store that keeps getting lost.
	maxDoublings = 6
)

// A storeTracker knows what the leader of a single volume cannot see in a store's last report: how much of
// its data any volume still needs, and whether the store keeps getting lost.
type storeTracker struct {
	mu       sync.Mutex
	count    storeCount
	expires  time.Time
	returns  map[cluster.StoreID]returns
	balances bool // see shouldBalance

	// overheads has the least overhead of each store in the current period and in the one before.
	overheads [2]map[cluster.StoreID]uint64
	rotated   time.Time
}

// A storeCount has the bytes that the readable sets of some volumes take on each store.
type storeCount struct {
	bytes  map[cluster.StoreID]uint64
	whole  bool // it covers all data of the cluster
	groups int  // of replica sets, which is a measure of its cost
}

// returns records how often a store has come back after it was lost.
type returns struct {
	isLost bool
	count  int
	last   time.Time
}

// update takes note of the current stores, and sets their Space.Surplus. It calls count only while data may
// have to move. Without a whole count, only lost and draining stores get a surplus. That may be too high, and
// then lets a repair use space that it would otherwise leave to clients. reported means that the stores' figures are recent.
func (t *storeTracker) update(stores []repair.Store, reported bool, lostAfter time.Duration, count func() storeCount) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.noteOverheads(stores)
	steady := t.noteReturns(stores, lostAfter)
	tolerated := beginSpread
	if t.balances {
		tolerated = endSpread
	}
	t.balances = reported && steady && spread(stores) > tolerated
	leaves := func(s repair.Store) bool { return s.Lost || s.Draining }
	if !t.balances && !slices.ContainsFunc(stores, leaves) {
		return
	}
	if !time.Now().Before(t.expires) {
		t.count = count()
		t.expires = time.Now().Add(time.Duration(t.count.groups) * countAge)
	}
	for i := range stores {
		s := &stores[i]
		unneeded := int64(s.Space.Stored) - int64(t.count.bytes[s.ID])
		switch {
		case leaves(*s):
			s.Space.Surplus = unneeded
		case t.count.whole:
			s.Space.Surplus = unneeded + int64(t.unreclaimed(s))
		}
	}
}

// overhead returns the space of a store that is neither free nor taken by blobs.
func overhead(s *repair.Store) uint64 {
	return s.Capacity - min(s.Capacity, s.Space.Free+s.Space.Stored)
}

func (t *storeTracker) noteOverheads(stores []repair.Store) {
	if time.Since(t.rotated) >= overheadPeriod {
		t.overheads = [2]map[cluster.StoreID]uint64{{}, t.overheads[0]}
		t.rotated = time.Now()
	}
	for i := range stores {
		s := &stores[i]
		if least, known := t.overheads[0][s.ID]; !known || overhead(s) < least {
			t.overheads[0][s.ID] = overhead(s)
		}
	}
}

// unreclaimed returns by how much a store's overhead has recently grown. That is mostly the space of deleted blobs.
func (t *storeTracker) unreclaimed(s *repair.Store) uint64 {
	least := overhead(s)
	for _, period := range t.overheads {
		if n, known := period[s.ID]; known {
			least = min(least, n)
		}
	}
	return overhead(s) - least
}

// shouldBalance reports whether the stores of the last update are uneven, and are steady enough to balance.
func (t *storeTracker) shouldBalance() bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.balances
}

// noteReturns reports whether all stores are steady. A store that has returned for the second time is not
// until it has stayed for lostAfter, and each further return about doubles that time. Otherwise a node that
// keeps failing would get data each time, and cause a repair each time.
func (t *storeTracker) noteReturns(stores []repair.Store, lostAfter time.Duration) (steady bool) {
	if t.returns == nil {
		t.returns = map[cluster.StoreID]returns{}
	}
	steady = true
	for i := range stores {
		s := &stores[i]
		r, known := t.returns[s.ID]
		switch {
		case s.Lost:
			r.isLost = true
			t.returns[s.ID] = r
		case r.isLost:
			r = returns{count: r.count + 1, last: time.Now()}
			t.returns[s.ID] = r
		case known && time.Since(r.last) > 2*lostAfter<<maxDoublings:
			delete(t.returns, s.ID)
		}
		if !s.Lost && r.count > 1 && time.Since(r.last) < lostAfter<<min(r.count-2, maxDoublings) {
			steady = false
		}
	}
	return steady
}

// spread returns the greatest difference between the fills of two disks of one class, as a fraction.
func spread(stores []repair.Store) (most float64) {
	var free [cluster.DiskClasses][]float64
	for i := range stores {
		if s := &stores[i]; s.Up && s.Measured && !s.Draining && s.Disk.Valid() {
			free[s.Disk] = append(free[s.Disk], float64(s.Space.Free)/float64(s.Capacity))
		}
	}
	for _, f := range free {
		if len(f) > 0 {
			most = max(most, slices.Max(f)-slices.Min(f))
		}
	}
	return most
}

// countSets counts the sets of the volumes that are open on a node.
func countSets(m *member.Node, stores []repair.Store) storeCount {
	volumes := m.Volumes()
	records, err := m.Registry()
	c := storeCount{bytes: map[cluster.StoreID]uint64{}, whole: err == nil && len(volumes) == len(records.Kept())}
	lost := map[cluster.StoreID]bool{}
	for i := range stores {
		lost[stores[i].ID] = stores[i].Lost
	}
	for _, v := range volumes {
		view := v.View()
		sizes := view.SetSizes()
		for _, g := range view.SetGroups() {
			c.groups++
			left := slices.DeleteFunc(slices.Clone(g.Members), func(id cluster.StoreID) bool { return lost[id] })
			if !g.Used || len(left) < g.Code.Takes() {
				continue
			}
			var bytes uint64
			for _, id := range g.IDs {
				bytes += sizes[id].Bytes + sizes[id].Blobs*segment.Align
				c.whole = c.whole && sizes[id].Counted()
			}
			for _, id := range g.Members {
				c.bytes[id] += bytes
			}
		}
	}
	return c
}
