package datapath

import (
	"math"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/member"
	"github.com/hawserfs/hawser/cmd/hawser/internal/parts/replication"
	"github.com/hawserfs/hawser/datastore/blob"
	"github.com/hawserfs/hawser/datastore/placement"
	"github.com/hawserfs/hawser/datastore/repair"
	"github.com/hawserfs/hawser/datastore/segment"
)

// Space tracks the capacity and free space of the cluster's disks. It applies this node's
// watermarks to all of them.
type Space struct {
	marks func() blob.Marks
	views func() ([]member.StoreView, bool)

	mu     sync.Mutex
	at     time.Time                   // when places was computed; zero if never
	places [numPlaces][]placement.Disk // indexed by the constants below
	sizes  []repair.Store              // the same disks, for repair.PoolLimit
	limits map[cluster.Class]int       // cached results of repair.PoolLimit

	cached atomic.Pointer[storeSummary]
}

// The quantities that Fit reports for the disks.
const (
	placeTotal = iota // capacity
	placeFree         // free bytes
	placeAvail        // free bytes that clients may use
	numPlaces
)

// spaceAge is the maximum age of the numbers that statfs returns.
const spaceAge = time.Second

// Fit returns the total, free and available bytes for files of a class, at most spaceAge
// old. A store that is down but not lost counts with its last report. If a new leader has no
// report of it, the store counts as no emptier than the mean of the others.
func (s *Space) Fit(_ cluster.VolumeID, class cluster.Class) (total, free, avail uint64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if now := time.Now(); s.at.IsZero() || now.Sub(s.at) > spaceAge {
		s.sum()
		s.at = now
	}
	limit, ok := s.limits[class]
	if !ok {
		limit = repair.PoolLimit(s.sizes, class)
		s.limits[class] = limit
	}
	fit := func(place int) uint64 { return placement.FitInPools(s.places[place], class, limit) }
	return fit(placeTotal), fit(placeFree), fit(placeAvail)
}

func (s *Space) sum() {
	views, _ := s.views()
	s.places, s.sizes, s.limits = [numPlaces][]placement.Disk{}, nil, map[cluster.Class]int{}
	freeShare := reportedFreeShare(views)
	for _, v := range views {
		if v.Lost || v.Draining {
			continue
		}
		if v.Unreported {
			v.Free = min(v.Free, uint64(freeShare*float64(v.Capacity)))
		}
		s.sizes = append(s.sizes, repair.Store{ID: v.ID, Pool: v.Pool, Disk: v.Disk, Capacity: v.Capacity})
		keep := s.marks().Kept(v.Capacity, false)
		for i, n := range [numPlaces]uint64{v.Capacity, v.Free, v.Free - min(v.Free, keep)} {
			s.places[i] = append(s.places[i], placement.Disk{Node: v.Node, Rack: v.Rack, Bytes: n, Class: v.Disk, Pool: v.Pool})
		}
	}
}

// reportedFreeShare returns the share of their capacity that the reporting stores have free, or 1 if there are none.
func reportedFreeShare(views []member.StoreView) float64 {
	var free, capacity float64
	for _, v := range views {
		if !v.Unreported && !v.Lost && !v.Draining {
			free += float64(v.Free)
			capacity += float64(v.Capacity)
		}
	}
	if capacity == 0 {
		return 1
	}
	return free / capacity
}

// Marks returns this node's watermarks.
func (s *Space) Marks() blob.Marks { return s.marks() }

// Views returns the current state of the stores, and whether it is known.
func (s *Space) Views() ([]member.StoreView, bool) { return s.views() }

// FullForRepair reports whether a store is above the repair watermark.
func (s *Space) FullForRepair(v *member.StoreView) bool {
	return v.Capacity > 0 && s.marks().Full(segment.Usage{Capacity: v.Capacity, Free: v.Free}, true)
}

// RepairStores describes stores for repair plans.
func (s *Space) RepairStores(views []member.StoreView) []repair.Store {
	stores := make([]repair.Store, len(views))
	marks := s.marks()
	for i := range views {
		v := &views[i]
		stores[i] = repair.Store{
			ID: v.ID, Node: v.Node, Rack: v.Rack, Pool: v.Pool, Up: v.Up, Lost: v.Lost, Excused: v.Excused, Draining: v.Draining,
			// A store above the client watermark can still receive repairs.
			Full: s.FullForRepair(v), NoRoom: v.Full, Capacity: v.Capacity, Disk: v.Disk, Readable: v.Readable, Awaited: v.Awaited,
			Slow: v.Slow, GivenUp: v.GivenUp, Removed: v.Removed, Measured: v.Capacity > 0, FileSystem: v.FileSystem,
			Space: repair.Space{
				Free:        v.Free,
				Stored:      v.Used,
				ClientFloor: max(marks.Kept(v.Capacity, false), cluster.MaxBlob),
				RepairFloor: max(marks.Kept(v.Capacity, true), cluster.MaxBlob),
			},
		}
		if v.Capacity > v.Free {
			stores[i].Fill = uint8(100 * float64(v.Capacity-v.Free) / float64(v.Capacity))
		}
	}
	repair.MarkAhead(stores)
	return stores
}

// Has implements placement.Monitor. A lost store counts, because it may return. So does a new cluster's
// first store before it is registered, because the NFS port may already be open.
func (s *Space) Has(disk cluster.DiskClass) bool {
	views, ok := s.views()
	if !ok || len(views) == 0 {
		return true
	}
	return slices.ContainsFunc(views, func(v member.StoreView) bool { return disk.Suits(v.Disk) && !v.Removed && !v.Draining })
}

// A storeSummary caches what placement asks about the stores for each blob.
type storeSummary struct {
	at     time.Time
	stores map[cluster.StoreID]storeFacts
	usable [cluster.DiskClasses]int // see placement.Monitor.Usable
	misses [cluster.DiskClasses]bool
}

// storeFacts describes one store. Its Status does not reflect broken links.
type storeFacts struct {
	placement.Status
	node cluster.NodeID
	hard bool // it is a hard disk
}

func (s *Space) summary() *storeSummary {
	f := s.cached.Load()
	if f != nil && time.Since(f.at) <= addrAge {
		return f
	}
	f = &storeSummary{at: time.Now()}
	views, known := s.views()
	f.stores = make(map[cluster.StoreID]storeFacts, len(views))
	for i, planned := range s.RepairStores(views) {
		v := &views[i]
		status := placement.Status{
			Down: !v.Up && !v.Late, Lost: v.Lost, Readable: v.Readable, GivenUp: v.GivenUp,
			Full: v.Full, Ahead: planned.Ahead, Slow: v.Slow, Measured: v.Capacity > 0,
		}
		if status.Measured {
			status.Fill = int(1000 * (1 - float64(v.Free)/float64(v.Capacity)))
		}
		f.stores[v.ID] = storeFacts{Status: status, node: v.Node, hard: v.Disk == cluster.HDD}
	}
	for disk := range f.usable {
		f.usable[disk] = math.MaxInt // an unknown count is no reason for fewer copies
		if known {
			f.usable[disk] = replication.Usable(views, cluster.DiskClass(disk))
			f.misses[disk] = replication.Expected(views, cluster.DiskClass(disk)) > f.usable[disk]
		}
	}
	s.cached.Store(f)
	return f
}

// store returns the facts about a store, which are at most addrAge old.
func (s *Space) store(id cluster.StoreID) storeFacts { return s.summary().stores[id] }

// Usable implements placement.Monitor.
func (s *Space) Usable(disk cluster.DiskClass) int { return s.summary().usable[disk] }

// Misses implements placement.Monitor.
func (s *Space) Misses(disk cluster.DiskClass) bool { return s.summary().misses[disk] }

// Lost reports whether a store's copies no longer count.
func (p *Path) Lost(id cluster.StoreID) bool { return p.Space.store(id).Lost }

// Readable reports whether a store is lost, but may still answer reads.
func (p *Path) Readable(id cluster.StoreID) bool { return p.Space.store(id).Readable }

// NodeOf implements vfs.Locator.
func (p *Path) NodeOf(id cluster.StoreID) cluster.NodeID { return p.Space.store(id).node }

// Pattern implements vfs.Locator.
func (p *Path) Pattern(g cluster.GroupID, o placement.Options) placement.Pattern {
	return p.Placement.Pattern(g, o)
}

// NoSpace implements vfs.Space.
func (p *Path) NoSpace(id cluster.VolumeID, class cluster.Class) bool {
	return p.Placement.NoSpace(id, max(1, class.Copies), class.Disk)
}
