package placement

import (
	"sync"
	"sync/atomic"
	"time"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/datastore/segment"
	"github.com/hawserfs/hawser/internal/ioqueue"
)

// stores holds this node's observations of each store.
type stores struct {
	m      sync.Map // cluster.StoreID -> *store
	routes sync.Map // [2]cluster.StoreID -> *route
}

// A store holds the observations of one store. Times are monotonic nanoseconds since start.
type store struct {
	puts *ioqueue.Queue // see putLimit
	bulk bulkLoad

	busy    atomic.Int64  // bytes in flight to it
	reads   atomic.Int64  // gets in flight to it
	latency atomic.Int64  // moving average of gets, in ns
	free    atomic.Uint64 // free space in thousandths of its capacity, plus 1; 0 if unknown
	// full holds when the store last refused a client write and an upkeep write for lack of
	// space, or 0.
	full [2]atomic.Int64

	suspected stamp       // it was slow or returned an error: other stores are preferred
	failed    stamp       // it was found unreachable or broken
	completed stamp       // it completed a put
	measured  stamp       // it reported its free space
	responded stamp       // its node responded
	stalled   atomic.Bool // it stopped completing puts and has not resumed
	probing   atomic.Bool // its node is being pinged
}

func (s *stores) get(id cluster.StoreID) *store {
	if v, ok := s.m.Load(id); ok {
		return v.(*store)
	}
	v, _ := s.m.LoadOrStore(id, &store{puts: ioqueue.New(putLimit, nil)})
	return v.(*store)
}

var start = time.Now()

func now() int64 { return int64(time.Since(start)) + 1 }

// A stamp is the time at which something last happened. The zero value is never.
type stamp struct{ at atomic.Int64 }

func (s *stamp) set() { s.at.Store(now()) }

func (s *stamp) isSet() bool { return s.at.Load() != 0 }

func (s *stamp) within(d time.Duration) bool {
	t := s.at.Load()
	return t != 0 && now()-t < int64(d)
}

func (s *store) suspect(d time.Duration) bool { return s.suspected.within(d) }

// A store has a long queue if longQueueReads gets of this node are in flight to it, and gets take longQueueWait.
// That wait is far above the cost of asking another node.
const longQueueReads, longQueueWait = 8, 50 * time.Millisecond

func (s *store) hasLongQueue() bool {
	return s.reads.Load() >= longQueueReads && s.latency.Load() >= int64(longQueueWait)
}

// succeed records a completed put.
func (s *store) succeed() {
	s.completed.set()
	s.responded.set()
	s.failed.at.Store(0)
	s.stalled.Store(false)
}

// purpose returns an index into store.full.
func purpose(upkeep bool) int {
	if upkeep {
		return 1
	}
	return 0
}

func (s *store) isFull(d time.Duration, upkeep bool) bool {
	t := s.full[purpose(upkeep)].Load()
	return t != 0 && now()-t < int64(d)
}

// fill records that a put ran out of space. A store that is full for upkeep is also full for
// clients.
func (s *store) fill(upkeep bool) {
	t := now()
	for i := range purpose(upkeep) + 1 {
		s.full[i].Store(t)
	}
}

// A latencyAverage is an exponential moving average of latency, in nanoseconds.
type latencyAverage struct{ ns atomic.Int64 }

func (p *latencyAverage) observe(d time.Duration) {
	old := p.ns.Load()
	p.ns.Store(old + (int64(d)-old)/8)
}

// maxHedge is the longest hedge delay.
const maxHedge = 5 * time.Second

// hedge returns how long to wait for an operation before starting a second one.
func (p *latencyAverage) hedge(least time.Duration) time.Duration {
	return max(least, min(4*time.Duration(p.ns.Load()), maxHedge))
}

func (s *store) observe(d time.Duration) {
	old := s.latency.Load()
	if old == 0 {
		s.latency.Store(int64(d))
		return
	}
	s.latency.Store(old + (int64(d)-old)/8)
}

// setUsage records the usage from the reply to a successful put.
func (s *store) setUsage(u segment.Usage, upkeep bool) {
	if u.Capacity > 0 {
		s.free.Store(min(u.Free, u.Capacity)/(u.Capacity/1000+1) + 1)
		s.measured.set()
	}
	for i := purpose(upkeep); i < len(s.full); i++ {
		s.full[i].Store(0)
	}
}

// load returns the cost of using the store for a put: its bytes in flight, plus a penalty that
// grows once less than a quarter is free, so that disks fill evenly.
func (s *store) load() int64 {
	l := s.busy.Load()
	if f := s.free.Load(); f != 0 && f < 251 {
		l += int64(251-f) << 16
	}
	return l
}
