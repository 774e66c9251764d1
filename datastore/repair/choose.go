package repair

import (
	"iter"
	"math"
	"slices"

	"github.com/hawserfs/hawser/cluster"
)

// maxCopies is the largest number of copies of a class.
const maxCopies = 3

// setsPerStore is how many full sets of one width an average store belongs to. If there are too few
// combinations, several sets have the same members, so that data can still be moved in parts.
// More sets would spread repair more widely, but raise the chance that some set loses all its
// members.
const setsPerStore = 8

// reservePerStore is like setsPerStore, for the reduced sets that are kept in reserve.
const reservePerStore = 8

// oneUse is what a set adds to the uses of a disk of average size.
const oneUse = 60

// useSteps returns what a set adds to the uses of each disk. A larger disk gets a smaller step, and
// so more sets, because writers could not fill it otherwise. Small differences are ignored.
func useSteps(disks []disk) []int {
	var total, known float64
	for i := range disks {
		if disks[i].Capacity > 0 {
			total += float64(disks[i].Capacity)
			known++
		}
	}
	steps := slices.Repeat([]int{oneUse}, len(disks))
	for i := range disks {
		if disks[i].Capacity == 0 {
			continue
		}
		if size := float64(disks[i].Capacity) * known / total; size < 0.9 || size > 1.1 {
			steps[i] = int(oneUse / min(max(size, 0.5), 4))
		}
	}
	return steps
}

// A disk is a candidate member of a set.
type disk = Store

// A chosenSet is an existing or planned set.
type chosenSet struct {
	members []cluster.StoreID // sorted
	copies  uint8
}

// A level is a kind of failure domain.
type level uint8

const (
	rackLevel level = iota
	nodeLevel
	twoNodesLevel // different disks, which are not all on one node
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
	case v.nodes > 1:
		return twoNodesLevel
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
func choose(disks []disk, level level, width int, copies uint8, there []chosenSet, perStore int, again bool, rule poolRule) (sets []chosenSet) {
	c := newChooser(disks, level, width, rule)
	for _, s := range there {
		c.count(s.members)
	}
	exhausted := make([]bool, len(disks)) // there is no new combination with the disk
	for {
		first := -1
		for i, uses := range c.uses {
			if uses < perStore*oneUse && !exhausted[i] && (first < 0 || uses < c.uses[first]) {
				first = i
			}
		}
		if first < 0 {
			if again && c.most < perStore && slices.Contains(exhausted, true) {
				c.most++
				clear(exhausted)
				continue
			}
			return sets
		}
		members := c.extend([]*disk{&disks[first]})
		if members == nil {
			exhausted[first] = true
			continue
		}
		set := newSet(members, copies)
		sets = append(sets, set)
		c.count(set.members)
	}
}

// A chooser finds the members of new sets. It looks at every disk for each member, so it keeps what
// it knows of them in slices, in the order of disks.
type chooser struct {
	disks []disk
	level level
	width int
	rule  poolRule
	most  int // how many sets may have the same members

	index map[cluster.StoreID]int
	uses  []int            // the number of sets of each disk, times its step
	steps []int            // see useSteps
	last  []int            // the position in links of each disk's last set, or 0
	links []link           // the first is unused
	costs [maxCopies][]int // for extend, by the number of members so far
}

// A link is an element of the list of a disk's sets.
type link struct {
	members  []cluster.StoreID
	previous int
}

func newChooser(disks []disk, level level, width int, rule poolRule) *chooser {
	c := &chooser{
		disks: disks, level: level, width: width, rule: rule, most: 1, index: make(map[cluster.StoreID]int, len(disks)),
		steps: useSteps(disks),
		uses:  make([]int, len(disks)), last: make([]int, len(disks)), links: make([]link, 1, (setsPerStore+1)*len(disks)+1),
	}
	for i := range disks {
		c.index[disks[i].ID] = i
	}
	return c
}

// count records a set, whose members are sorted.
func (c *chooser) count(members []cluster.StoreID) {
	for _, id := range members {
		if i, ok := c.index[id]; ok {
			c.links = append(c.links, link{members, c.last[i]})
			c.last[i] = len(c.links) - 1
			c.uses[i] += c.steps[i]
		}
	}
}

// setsOf yields the members of each set that includes a disk.
func (c *chooser) setsOf(d *disk) iter.Seq[[]cluster.StoreID] {
	return func(yield func([]cluster.StoreID) bool) {
		for at := c.last[c.index[d.ID]]; at != 0 && yield(c.links[at].members); {
			at = c.links[at].previous
		}
	}
}

// unsuitable is the cost of a disk that cannot be the next member.
const unsuitable = math.MaxInt / 2

// extend adds disks from other failure domains to chosen, cheapest first, until it has a set that
// accepts approves. It returns nil if there is no such combination.
func (c *chooser) extend(chosen []*disk) []*disk {
	if len(chosen) == c.width {
		if c.accepts(chosen) {
			return slices.Clone(chosen)
		}
		return nil
	}
	// The cheapest disk nearly always works, so sorting them would be wasted.
	for costs := c.rate(chosen); ; {
		i := slices.Index(costs, slices.Min(costs))
		if costs[i] >= unsuitable {
			return nil
		}
		if found := c.extend(append(chosen, &c.disks[i])); found != nil {
			return found
		}
		costs[i] = unsuitable
	}
}

// rate returns the cost of each disk as the next member.
func (c *chooser) rate(chosen []*disk) []int {
	costs := append(c.costs[len(chosen)][:0], c.uses...)
	c.costs[len(chosen)] = costs
	for _, member := range chosen {
		for i := range c.disks {
			if d := &c.disks[i]; c.level.same(member, d) {
				costs[i] = unsuitable
			} else {
				costs[i] += 1000 * oneUse * shared(member, d)
			}
		}
		for members := range c.setsOf(member) {
			for _, id := range members {
				if i, ok := c.index[id]; ok {
					costs[i] += 4 * c.steps[i]
				}
			}
		}
	}
	return costs
}

// accepts reports whether a set obeys the level and the rule for pools, and has not been chosen too often.
func (c *chooser) accepts(members []*disk) bool {
	if !distinct(members, c.level) || c.rule.excess(members) > 0 {
		return false
	}
	ids, equal := newSet(members, 0).members, 0
	for other := range c.setsOf(members[0]) {
		if slices.Equal(other, ids) {
			equal++
		}
	}
	return equal < c.most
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
	nodes, _ := nodesOf(members)
	return level != twoNodesLevel || nodes > 1
}
