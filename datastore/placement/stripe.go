package placement

import (
	"slices"

	"github.com/hawserfs/hawser/cluster"
)

// A Stripe is a unit of a file whose bytes are to lie on one replica set, and those
// of the next unit on the next one.
type Stripe struct {
	Of   uint64 // whose unit it is: others begin with another set
	Unit uint64 // its number there
}

// slot is the number of the unit's set, counted on beyond the last one.
func (s Stripe) slot() uint64 {
	// The mixer of splitmix64: files that were made one after the other begin anywhere.
	h := s.Of + 0x9e3779b97f4a7c15
	h = (h ^ h>>30) * 0xbf58476d1ce4e5b9
	h = (h ^ h>>27) * 0x94d049bb133111eb
	return (h^h>>31)>>1 + s.Unit
}

// home returns the set of a unit, and whether there is one. It follows from which
// sets there are, so that front-ends need not tell each other: where so many sets
// are written to, so many units in a row are on different ones, and sets with
// neighbouring numbers are on different disks (datastore/repair). A unit whose set
// can't be written to now shares that of another one, and no other unit moves for it.
func (p *Placement) home(sets []SetInfo, s Stripe, tried []cluster.ReplicaSetID, upkeep bool) (SetInfo, bool) {
	slot := s.slot()
	usable := make([]*SetInfo, 0, len(sets))
	for i := range sets {
		set := &sets[i]
		if set.Places == 0 || slices.Contains(tried, set.ID) {
			continue
		}
		if r, ok := p.rank(set, upkeep); !ok || r.suspect() {
			continue
		}
		if uint64(set.Place) == slot%uint64(set.Places) {
			return *set, true
		}
		usable = append(usable, set)
	}
	if len(usable) == 0 {
		return SetInfo{}, false
	}
	return *usable[slot%uint64(len(usable))], true
}

// HomeSet returns the replica set that a put of o's stripe unit would use now, if
// o has a stripe unit and such a set is available.
func (p *Placement) HomeSet(g cluster.GroupID, o Options) (cluster.ReplicaSetID, bool) {
	if !o.Striped {
		return 0, false
	}
	set, ok := p.home(o.eligible(p.setsFor(g, o), p.cfg.Stores), o.Stripe, nil, true)
	return set.ID, ok
}
