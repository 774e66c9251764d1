package repair

import (
	"slices"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/internal/mutation"
)

// makeSets plans the writable sets.
func (p *planner) makeSets() {
	for _, disk := range p.classes() {
		put := len(p.plan.Put)
		disks := p.disksFor(disk)
		if p.makeHeirs(disk, disks) {
			continue // the next plan counts them
		}
		p.makeCopies(disk, disks)
		for _, code := range p.codes() {
			p.makeCoded(coding{code, disk}, disks)
		}
		if len(p.plan.Put) == put {
			p.leave(disk)
		}
	}
}

// classes returns the requested disk classes and those of existing sets.
func (p *planner) classes() []cluster.DiskClass {
	classes := []cluster.DiskClass{cluster.AnyDisk}
	add := func(c cluster.DiskClass) {
		if c.Valid() && !slices.Contains(classes, c) {
			classes = append(classes, c)
		}
	}
	for _, c := range p.in.Disks {
		add(c)
	}
	for i := range p.in.Sets {
		add(p.in.Sets[i].Disk)
	}
	return classes
}

// leave makes the sets of a class read-only if they have a misplaced member. It runs only
// once their replacements exist.
func (p *planner) leave(disk cluster.DiskClass) {
	for i := range p.in.Sets {
		s := &p.in.Sets[i]
		if s.Disk == disk && s.Used && !s.Closed && s.State == Writable && !p.busy[s.ID] && p.misplaced(s) {
			p.become(s, ReadOnly)
		}
	}
}

// misplaced reports whether a member of a set is on a disk of another class, or on a node that has too many.
func (p *planner) misplaced(s *Set) bool {
	return p.bunched(s) || slices.ContainsFunc(p.members(s), func(m *disk) bool { return !suits(s.Disk, m) })
}

// makeCopies plans the replicated sets of a disk class on some of its disks. It reuses empty sets
// that no longer fit before it creates new ones.
func (p *planner) makeCopies(disk cluster.DiskClass, disks []disk) {
	type kind struct {
		copies uint8
		width  int
	}
	there := map[kind][]chosenSet{}
	var ready []chosenSet // the sets that fit, and are writable after this plan
	var spare []*Set
	for i := range p.in.Sets {
		s := &p.in.Sets[i]
		if s.State == Retired || s.Closed || !s.Code.IsZero() || s.Disk != disk {
			continue
		}
		k := kind{s.Copies, len(s.Members)}
		if !p.fits(s) {
			if !s.Used && !p.busy[s.ID] {
				spare = append(spare, s)
			} else {
				p.unfit = append(p.unfit, s)
			}
			continue
		}
		// A reduced set that is being widened is not writable, so it does not count as a
		// reserve.
		if len(s.Members) == p.width(s.Copies, disk) || s.State == Writable && !p.busy[s.ID] {
			there[k] = append(there[k], chosenSet{slices.Sorted(slices.Values(s.Members)), s.Copies})
		}
		if !s.Used && s.State == ReadOnly && !p.busy[s.ID] {
			p.become(s, Writable)
		}
		if !p.busy[s.ID] && (s.State == Writable || !s.Used) {
			ready = append(ready, chosenSet{s.Members, s.Copies})
		}
	}
	put := len(p.plan.Put)
	add := func(sets []chosenSet) {
		ready = append(ready, sets...)
		for _, c := range sets {
			spare = p.make(Set{Members: c.members, Copies: c.copies, Disk: disk}, spare)
		}
	}
	cover := func(k kind, perStore int, again bool) {
		add(choose(disks, p.level(disk, k.width), k.width, k.copies, there[k], perStore, again, p.copiesRule(k.copies, k.width, disk)))
	}
	for copies := uint8(1); copies <= maxCopies; copies++ {
		width := p.width(copies, disk)
		if width == 0 || p.awaitsSecondStore(copies, disk) {
			continue
		}
		cover(kind{copies, width}, p.perStore(copies, coding{disk: disk}), width == int(copies) && width > 1)
		for n := width - 1; n >= p.minWidth(copies, disk); n-- {
			// Reduced sets, so that writing continues at once while a node is down.
			cover(kind{copies, n}, reservePerStore, false)
		}
	}
	if len(p.plan.Put) == put { // there lacks the sets of this plan
		for copies := uint8(2); copies <= maxCopies; copies++ {
			add(p.chooseWithRoom(disk, copies, there[kind{copies, int(copies)}]))
		}
	}
	spare = p.makeStandIns(disk, disks, ready, spare)
	p.idle(spare)
}

// perStore returns in how many open sets of a kind each store should be. While sets wait for a new
// member, their other members make do with fewer. Replacing those sets would add combinations of
// disks with each repair, and so raise the risk of a loss.
func (p *planner) perStore(copies uint8, c coding) int {
	for i := range p.in.Sets {
		s := &p.in.Sets[i]
		sameKind := s.Copies == copies && s.Code == c.Code && s.Disk == c.disk
		if sameKind && s.Used && storeIndex(p.stores).mustLeave(s) {
			return setsPerStore / 2
		}
	}
	return setsPerStore
}

// minWidth returns the size of the smallest reduced sets to keep ready.
func (p *planner) minWidth(copies uint8, disk cluster.DiskClass) int {
	if slices.Contains(p.in.Minimums, cluster.Replication{Copies: copies, MinCopies: 1, Disk: disk}) {
		return 1
	}
	return 2
}

// awaitsSecondStore reports whether writes should wait for a lost store, instead of getting one copy
// on the only eligible store. Only an administrator ends that wait, by removing or draining the lost stores.
func (p *planner) awaitsSecondStore(copies uint8, disk cluster.DiskClass) bool {
	if copies == 1 || len(p.pool(disk)) != 1 || p.minWidth(copies, disk) == 1 {
		return false
	}
	missed := func(s Store) bool { return s.Lost && !s.Removed && !s.Draining && suits(disk, &s) }
	return mutation.KeepsMinimum.Holds() && slices.ContainsFunc(p.in.Stores, missed)
}

// make plans a set, reusing the first spare set if there is one, and returns the remaining
// spares.
func (p *planner) make(put Set, spare []*Set) []*Set {
	if len(spare) > 0 {
		put.ID, put.Epoch = spare[0].ID, spare[0].Epoch
		spare = spare[1:]
	}
	p.plan.Put = append(p.plan.Put, put)
	return spare
}

// idle makes spare sets read-only until they are reused.
func (p *planner) idle(spare []*Set) {
	for _, s := range spare {
		if s.State == Writable {
			p.become(s, ReadOnly)
		}
	}
}

// fits reports whether a set is suitable for writes: it has a valid width, and its members are
// eligible, of its disk class, in distinct failure domains, and not too many in one pool.
func (p *planner) fits(s *Set) bool {
	members := p.members(s)
	width := p.width(s.Copies, s.Disk)
	reserve := len(s.Members) < width && len(s.Members) >= p.minWidth(s.Copies, s.Disk)
	if len(members) != len(s.Members) || len(members) != width && !reserve {
		return false
	}
	if p.awaitsSecondStore(s.Copies, s.Disk) {
		return false
	}
	for _, m := range members {
		if !m.takes() || !suits(s.Disk, m) {
			return false
		}
	}
	if p.copiesRule(s.Copies, len(members), s.Disk).excess(members) > 0 {
		return false
	}
	return distinct(members, p.level(s.Disk, len(members)))
}

// level returns the level at which the members of a set of some width must be in different domains.
func (p *planner) level(disk cluster.DiskClass, width int) level {
	if p.varieties[disk] == (variety{}) {
		p.varieties[disk] = varietyOf(p.pool(disk))
	}
	return p.varieties[disk].level(width)
}
