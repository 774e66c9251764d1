package placement

import (
	"slices"

	"github.com/hawserfs/hawser/cluster"
)

// A Stripe is one stripe unit of a file. Its bytes belong on one replica set, and those of the
// next unit on the next set.
type Stripe struct {
	Of   uint64 // identifies the file, and determines its first set
	Unit uint64 // the unit's number in the file
}

// slot returns the position of the unit's set, before it is reduced modulo the number of sets.
func (s Stripe) slot() uint64 {
	// The splitmix64 mixer makes consecutive files start on unrelated sets.
	h := s.Of + 0x9e3779b97f4a7c15
	h = (h ^ h>>30) * 0xbf58476d1ce4e5b9
	h = (h ^ h>>27) * 0x94d049bb133111eb
	return (h^h>>31)>>1 + s.Unit
}

// home returns the replica set of a stripe unit, and whether there is one. It depends only on
// the list of sets, so front-ends need no coordination. Consecutive units go to consecutive
// sets, which package repair puts on different disks. If a unit's set is not writable, the unit
// uses another set, and no other unit is affected.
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
	set, ok := p.home(o.eligible(p.setsFor(g, o), p.cfg.Monitor), o.Stripe, nil, true)
	return set.ID, ok
}
