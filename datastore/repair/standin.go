package repair

import (
	"slices"

	"github.com/hawserfs/hawser/cluster"
)

// Sets are spread over racks, nodes and pools, so an outage can leave enough disks for a write and
// yet no set on them: two rooms lose a member of every set with either room. Sets on the disks that
// are up then stand in, whatever their failure domains.
//
// A stand-in has only as many members as writes require, and they are as far apart as the disks that
// are up allow. Nothing marks it, and it is an ordinary set that does not fit. Once a set that fits is
// up again, an empty stand-in therefore becomes a spare, and one with data is widened and spread.

// makeStandIns plans the stand-ins of a disk class. ready lists its writable sets that fit. It returns
// the spare sets that it has neither kept nor reused.
func (p *planner) makeStandIns(class cluster.DiskClass, disks []disk, ready []chosenSet, spare []*Set) []*Set {
	if !slices.ContainsFunc(p.pool(class), func(d disk) bool { return !d.Up }) {
		return spare
	}
	var wanted []chosenSet
	for copies := uint8(1); copies <= maxCopies; copies++ {
		for width := p.width(copies, class); width > 0; width-- {
			serves := func(c chosenSet) bool {
				return c.copies == copies && len(c.members) >= width && p.allUp(c.members, class)
			}
			if !p.isMinimum(copies, width, class) || slices.ContainsFunc(ready, serves) {
				continue
			}
			up := p.survivors(class, disks, width)
			if len(up) < width {
				continue
			}
			level := varietyOf(up).level(width)
			var rule poolRule
			if largestShare(up) < 1 { // the disks of any two pools can obey the rule
				rule = p.copiesRule(copies, width, class)
			}
			var there []chosenSet
			keep := func(s *Set) bool {
				c := chosenSet{slices.Sorted(slices.Values(s.Members)), s.Copies}
				if s.Disk != class || !s.Code.IsZero() || s.State != Writable || p.busy[s.ID] || len(s.Members) != width || !serves(c) {
					return false
				}
				// More disks may have returned since the set was made.
				members := p.members(s)
				if !distinct(members, level) || rule.excess(members) > 0 {
					return false
				}
				there = append(there, c)
				return true
			}
			spare = slices.DeleteFunc(spare, keep)
			for _, s := range p.unfit {
				keep(s)
			}
			sets := choose(up, level, width, copies, there, reservePerStore, false, rule)
			wanted = append(wanted, sets...)
			ready = slices.Concat(ready, there, sets) // they serve the lower minimums too
		}
	}
	// Spares are reused only now, when those that already stand in have been taken out.
	for _, c := range wanted {
		spare = p.make(Set{Members: c.members, Copies: c.copies, Disk: class}, spare)
	}
	return spare
}

// isMinimum reports whether width is the fewest members with which some policy writes that many copies.
func (p *planner) isMinimum(copies uint8, width int, class cluster.DiskClass) bool {
	policy := cluster.Replication{Copies: copies, MinCopies: uint8(width), Disk: class}
	return width == min(2, p.width(copies, class)) || slices.Contains(p.in.Minimums, policy)
}

// allUp reports whether all members are up, and eligible for the sets of a class.
func (p *planner) allUp(members []cluster.StoreID, class cluster.DiskClass) bool {
	return !slices.ContainsFunc(members, func(id cluster.StoreID) bool {
		d := p.stores[id]
		return d == nil || !d.Up || !d.takes() || !suits(class, d)
	})
}

// survivors returns those of a volume's disks that are up. If they are too few for a set of some width,
// it adds others of the class, which only a large cluster has.
func (p *planner) survivors(class cluster.DiskClass, disks []disk, width int) []disk {
	isUp := func(d *disk) bool { return d.Up }
	own := filter(disks, isUp)
	if len(own) >= width {
		return own
	}
	all := filter(p.pool(class), isUp)
	chosen := sample(all, minOpen)
	return filter(all, func(d *disk) bool { return chosen[d.ID] })
}
