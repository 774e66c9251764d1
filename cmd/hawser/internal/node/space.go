package node

import (
	"math"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/member"
	"github.com/hawserfs/hawser/cmd/hawser/internal/replication"
	"github.com/hawserfs/hawser/conf"
	"github.com/hawserfs/hawser/datastore/blob"
	"github.com/hawserfs/hawser/datastore/placement"
	"github.com/hawserfs/hawser/datastore/segment"
)

// marksOf returns how full the node's stores may become.
func marksOf(c conf.Config) blob.Marks {
	return blob.Marks{Data: uint8(c.Store.HighWater), Upkeep: uint8(c.Repair.HighWater)}
}

// A space is what is known of the room on the cluster's disks. The marks are this
// node's, which its operator gives to all nodes alike.
type space struct {
	marks blob.Marks
	views func() ([]member.StoreView, bool)

	mu     sync.Mutex
	at     time.Time                   // of what follows; zero: there is nothing
	places [numPlaces][]placement.Disk // see below

	cached atomic.Pointer[storeSummary]
}

// What is summed up.
const (
	placeTotal = iota // the disks
	placeFree         // what is free there
	placeAvail        // what clients may take of it
	numPlaces
)

// spaceAge is how old the numbers are at most that statfs returns.
const spaceAge = time.Second

// fit returns how many bytes of files of a class fit on all disks, on what is free
// there, and on what clients may take of that, as of a second ago. Stores that
// are away for a moment are as they were last.
func (s *space) fit(_ cluster.VolumeID, class cluster.Class) (total, free, avail uint64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if now := time.Now(); s.at.IsZero() || now.Sub(s.at) > spaceAge {
		s.sum()
		s.at = now
	}
	return placement.Fit(s.places[placeTotal], class), placement.Fit(s.places[placeFree], class), placement.Fit(s.places[placeAvail], class)
}

func (s *space) sum() {
	views, _ := s.views()
	s.places = [numPlaces][]placement.Disk{}
	for _, v := range views {
		if v.Lost || v.Draining {
			continue
		}
		keep := s.marks.Kept(v.Capacity, false)
		for i, n := range [numPlaces]uint64{v.Capacity, v.Free, v.Free - min(v.Free, keep)} {
			s.places[i] = append(s.places[i], placement.Disk{Node: v.Node, Rack: v.Rack, Bytes: n, Class: v.Disk})
		}
	}
}

// forRepair reports whether a store is to get nothing more but what its sets have to.
func (s *space) forRepair(v *member.StoreView) bool {
	return v.Capacity > 0 && s.marks.Full(segment.Usage{Capacity: v.Capacity, Free: v.Free}, true)
}

// has implements placement.Config.Has.
func (s *space) has(disk cluster.DiskClass) bool {
	views, ok := s.views()
	return !ok || replication.Usable(views, disk) > 0
}

// A storeSummary caches what placement asks about the stores for each blob.
type storeSummary struct {
	at     time.Time
	full   map[cluster.StoreID]bool // take no more client writes
	down   map[cluster.StoreID]bool // are confirmed down
	usable [cluster.DiskClasses]int // are neither lost nor draining
}

func (s *space) summary() *storeSummary {
	f := s.cached.Load()
	if f != nil && time.Since(f.at) <= addrAge {
		return f
	}
	f = &storeSummary{at: time.Now(), full: map[cluster.StoreID]bool{}, down: map[cluster.StoreID]bool{}}
	views, known := s.views()
	for _, v := range views {
		f.full[v.ID], f.down[v.ID] = v.Full, !v.Up && !v.Late
	}
	for disk := range f.usable {
		f.usable[disk] = math.MaxInt // an unknown count is no reason for fewer copies
		if known {
			f.usable[disk] = replication.Usable(views, cluster.DiskClass(disk))
		}
	}
	s.cached.Store(f)
	return f
}

// isFull implements placement.Config.Full.
func (s *space) isFull(id cluster.StoreID) bool { return s.summary().full[id] }

// isDown implements placement.Config.Down.
func (s *space) isDown(id cluster.StoreID) bool { return s.summary().down[id] }

// stores implements placement.Config.Stores.
func (s *space) stores(disk cluster.DiskClass) int { return s.summary().usable[disk] }

// noSpace implements vfs.Config.NoSpace.
func (p *dataPath) noSpace(id cluster.VolumeID, class cluster.Class) bool {
	return p.placement.NoSpace(id, max(1, class.Copies), class.Disk)
}
