package adapter

import (
	"sync/atomic"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm"
	"github.com/hawserfs/hawser/cluster/fsm/volume"
	"github.com/hawserfs/hawser/datastore/placement"
)

// A SetCache caches a volume's writable replica sets, which every put needs and which rarely
// change.
type SetCache struct {
	view    func() volume.View
	version atomic.Uint64 // incremented by each event that changes the sets
	cached  atomic.Pointer[cachedSets]
}

// NewSetCache returns a cache for the volume that view shows. The caller must register Event with
// the volume's state machine.
func NewSetCache(view func() volume.View) *SetCache { return &SetCache{view: view} }

// cachedSets is an immutable index of the writable sets, by number of copies and by code.
type cachedSets struct {
	version  uint64
	byCopies map[uint8][]placement.SetInfo
	byCode   map[cluster.Code][]placement.SetInfo
}

// Event invalidates the cache when the sets change. It is a callback for fsm.Machine.Listen,
// and runs in the apply goroutine once the change is readable.
func (c *SetCache) Event(_ uint64, events []fsm.Event) {
	for _, e := range events {
		switch e.(type) {
		case volume.EventReplicaSets, fsm.Restored:
			c.version.Add(1)
		}
	}
}

// Version returns a number that grows whenever a set has changed.
func (c *SetCache) Version() uint64 { return c.version.Load() }

// Writable returns the writable sets for a number of copies. A stale result is safe, because a
// changed set has a new epoch and the commit is refused.
func (c *SetCache) Writable(copies uint8) []placement.SetInfo { return c.now().byCopies[copies] }

// Coded returns the writable sets for a code.
func (c *SetCache) Coded(code cluster.Code) []placement.SetInfo { return c.now().byCode[code] }

func (c *SetCache) now() *cachedSets {
	// Load the version first, so that a change during the read invalidates the result.
	version := c.version.Load()
	s := c.cached.Load()
	if s == nil || s.version != version {
		s = &cachedSets{
			version: version, byCopies: map[uint8][]placement.SetInfo{}, byCode: map[cluster.Code][]placement.SetInfo{},
		}
		all := c.view().OpenSets()
		rings := ringsOf(all)
		for i := range all {
			r := &all[i]
			if r.State != volume.Writable {
				continue
			}
			set := placement.SetInfo{ID: r.ID, Epoch: r.Epoch, Members: r.Members, Copies: r.Copies, Code: r.Code, Disk: r.Disk}
			ring := rings[kindOf(r)]
			set.Place, set.Places = ring.of(r.ID)
			set.Breadth = uint32(len(ring.stores))
			if r.Code.IsZero() {
				s.byCopies[r.Copies] = append(s.byCopies[r.Copies], set)
			} else {
				s.byCode[r.Code] = append(s.byCode[r.Code], set)
			}
		}
		c.cached.Store(s)
	}
	return s
}
