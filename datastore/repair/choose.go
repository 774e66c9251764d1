package repair

import (
	"slices"

	"github.com/hawserfs/hawser/cluster"
)

// maxCopies is the largest number of copies of a class.
const maxCopies = 3

// setsPerStore is how many full sets of one width each store belongs to. If there are too few
// combinations, several sets have the same members, so that data can still be moved in parts.
// More sets would spread repair more widely, but raise the chance that some set loses all its
// members.
const setsPerStore = 8

// reservePerStore is like setsPerStore, for the reduced sets that are kept in reserve.
const reservePerStore = 8

// A disk is a candidate member of a set.
type disk = Store

// A chosenSet is an existing or planned set.
type chosenSet struct {
	members []cluster.StoreID // sorted
	copies  uint8
}

// key identifies the members of a replicated set.
func (c chosenSet) key() (members [maxCopies]cluster.StoreID) {
	copy(members[:], c.members)
	return members
}

// A level is a kind of failure domain.
type level uint8

const (
	rackLevel level = iota
	nodeLevel
	diskLevel
)

// same reports whether two disks are in one domain of the level.
func (l level) same(a, b *disk) bool {
	switch l {
	case rackLevel:
		return a.Rack == b.Rack
	case nodeLevel:
		return a.Node == b.Node
	}
	return a.ID == b.ID
}

// A variety counts the racks and nodes of some disks.
type variety struct{ racks, nodes int }

func varietyOf(disks []disk) variety {
	racks, nodes := map[string]bool{}, map[cluster.NodeID]bool{}
	for i := range disks {
		racks[disks[i].Rack], nodes[disks[i].Node] = true, true
	}
	delete(racks, "") // a node without a rack is in no known rack
	return variety{len(racks), len(nodes)}
}

// level returns the highest level that has at least n domains.
func (v variety) level(n int) level {
	switch {
	case v.racks >= n:
		return rackLevel
	case v.nodes >= n:
		return nodeLevel
	}
	return diskLevel
}

// shared returns the penalty for two members that share a failure domain. Sharing a node is much
// worse than sharing a rack.
func shared(a, b *disk) int {
	switch {
	case a.Node == b.Node:
		return 100
	case a.Rack == b.Rack && a.Rack != "":
		return 1
	}
	return 0
}

// sharing returns the sum of shared over all pairs of members.
func sharing(members []*disk) (n int) {
	for i, a := range members {
		for _, b := range members[i+1:] {
			n += shared(a, b)
		}
	}
	return n
}

// choose plans sets of width members, in addition to the existing ones in there, until each
// store is in about perStore sets. It prefers pairs of stores that share few sets. again allows
// several sets to have the same members. The members of a set are in different domains of level.
func choose(disks []disk, level level, width int, copies uint8, there []chosenSet, perStore int, again bool, rule poolRule) []chosenSet {
	uses := map[cluster.StoreID]int{}
	pairs := map[[2]cluster.StoreID]int{}
	seen := map[[maxCopies]cluster.StoreID]int{}
	count := func(s chosenSet) {
		seen[s.key()]++
		for i, a := range s.members {
			uses[a]++
			for _, b := range s.members[i+1:] {
				pairs[pair(a, b)]++
			}
		}
	}
	for _, s := range there {
		count(s)
	}
	most := 1 // how many sets may have the same members
	var sets []chosenSet
	full := map[cluster.StoreID]bool{}
	for {
		first := -1
		for i := range disks {
			if id := disks[i].ID; uses[id] < perStore && !full[id] && (first < 0 || uses[id] < uses[disks[first].ID]) {
				first = i
			}
		}
		if first < 0 {
			if again && most < perStore && len(full) > 0 {
				most++
				clear(full)
				continue
			}
			return sets
		}
		members := extend(disks, []*disk{&disks[first]}, width, level, func(chosen []*disk, d *disk) int {
			cost := uses[d.ID]
			for _, c := range chosen {
				cost += 4*pairs[pair(c.ID, d.ID)] + 1000*shared(c, d)
			}
			return cost
		}, func(members []*disk) bool {
			return rule.excess(members) == 0 && seen[newSet(members, copies).key()] < most
		})
		if members == nil {
			full[disks[first].ID] = true // no new combination with this store
			continue
		}
		set := newSet(members, copies)
		sets = append(sets, set)
		count(set)
	}
}

// extend adds disks from other failure domains to chosen, cheapest first, until it has width
// disks that accept approves. It returns nil if there is no such combination.
func extend(disks []disk, chosen []*disk, width int, level level, cost func([]*disk, *disk) int, accept func([]*disk) bool) []*disk {
	if len(chosen) == width {
		if accept(chosen) {
			return slices.Clone(chosen)
		}
		return nil
	}
	open, costs := make([]*disk, 0, len(disks)), make([]int, 0, len(disks))
	for i := range disks {
		d := &disks[i]
		if !slices.ContainsFunc(chosen, func(c *disk) bool { return level.same(c, d) }) {
			open, costs = append(open, d), append(costs, cost(chosen, d))
		}
	}
	// The cheapest disk nearly always works, so sorting them would be wasted.
	for len(open) > 0 {
		i := slices.Index(costs, slices.Min(costs))
		if found := extend(disks, append(chosen, open[i]), width, level, cost, accept); found != nil {
			return found
		}
		open, costs = slices.Delete(open, i, i+1), slices.Delete(costs, i, i+1)
	}
	return nil
}

func newSet(members []*disk, copies uint8) chosenSet {
	s := chosenSet{copies: copies}
	for _, d := range members {
		s.members = append(s.members, d.ID)
	}
	slices.Sort(s.members)
	return s
}

func pair(a, b cluster.StoreID) [2]cluster.StoreID {
	if a > b {
		a, b = b, a
	}
	return [2]cluster.StoreID{a, b}
}

// distinct reports whether members are all in different domains at a level.
func distinct(members []*disk, level level) bool {
	for i, a := range members {
		for _, b := range members[i+1:] {
			if level.same(a, b) {
				return false
			}
		}
	}
	return true
}
