package repair

import (
	"cmp"
	"slices"

	"github.com/hawserfs/hawser/cluster"
)

// A move starts only if its whole set fits on the target. How full it may make that disk depends on
// what the space buys:
//
//   - Any move may fill a disk to a headroom below the clients' watermark, and to the watermark
//     itself if all the waiting data then fits.
//   - Endangered data may use the reserve, which is the space between the two watermarks.
//   - So may the repair of a disk that will not return, if it can finish. It uses the reserve of as
//     few disks as possible.
//   - A repair leaves the headroom of one disk of each node to the clients, unless the data is
//     endangered, or an administrator has removed the lost disk and nothing else is left.
//
// A node that is only down therefore never costs the clients their last space.

const (
	// headroomShare is the fraction of a disk that ordinary moves leave to clients.
	headroomShare = 0.02
	// A second copy on one node adds little safety, so it leaves room for the disk's data to grow
	// by the fraction doubledGrowth.
	doubledGrowth = 0.125
	// usableShare is the fraction of the reserves that whole sets can be expected to fill.
	usableShare = 0.85
)

// diskBytes returns the space that the set takes on each member.
func (s *Set) diskBytes() uint64 { return s.Bytes + s.Blobs*copyHeader }

// diskBytes returns the space that the counted set of a move takes on its target.
func (p *Progress) diskBytes() uint64 {
	counted := Set{Bytes: p.AllBytes.Load(), Blobs: p.AllBlobs.Load()}
	return counted.diskBytes()
}

// ordinaryFloor returns the free bytes that an ordinary move leaves on the store.
func (s *Store) ordinaryFloor() uint64 {
	return s.Space.ClientFloor + uint64(headroomShare*float64(s.Capacity))
}

// minus returns a-b, or 0 if b is larger.
func minus(a, b uint64) uint64 { return a - min(a, b) }

// A depth says how far a move reaches into a disk's free space. Lower is better.
type depth uint8

const (
	belowHeadroom depth = iota
	belowMark
	chosenReserve // of one of the fullest disks, which together can hold the waiting data
	otherReserve
	lastReserve // of the disk that a node keeps for clients
	tooFull
)

// A grant lets a move fill a disk until only floor bytes are free.
type grant struct {
	depth depth
	floor uint64
}

// A classSpace describes the space of the disks of one class that are up.
type classSpace struct {
	loads    []*load // the fullest first
	meanFill float64
	nodes    int            // that have such disks, also lost ones
	last     map[*load]bool // see lastDisks
	chosen   map[*load]bool // see chosenReserve
	room     uint64         // below the repair watermark
	lastRoom uint64         // the part of room that is on the last disks

	donors map[cluster.StoreID]bool // see queue.donors
}

// spaceOf returns the space of a disk class. It caches the result.
func (q *queue) spaceOf(class cluster.DiskClass) *classSpace {
	c := &q.spaces[class]
	if c.last != nil {
		return c
	}
	c.chosen = map[*load]bool{}
	nodes := map[cluster.NodeID]bool{}
	for i := range q.in.Stores {
		s := &q.in.Stores[i]
		if !suits(class, s) || s.Draining {
			continue
		}
		nodes[s.Node] = true
		if s.Up && s.takes() {
			c.loads = append(c.loads, q.loads[s.ID])
		}
	}
	c.nodes = len(nodes)
	slices.SortStableFunc(c.loads, func(a, b *load) int { return cmp.Compare(b.fill(0), a.fill(0)) })
	c.last = lastDisks(c.loads)
	left := q.lacking[class]
	for _, l := range c.loads {
		room := minus(l.free, l.Space.RepairFloor)
		c.room += room
		if c.last[l] {
			c.lastRoom += room
		}
		c.meanFill += l.fill(0) / float64(len(c.loads))
		if left > 0 && !c.last[l] {
			c.chosen[l] = true
			left = minus(left, room)
		}
	}
	return c
}

// lastDisks returns the disk that each node keeps for clients. The leaders of all volumes must agree
// on it although their figures differ a little, and repairs fill many disks to the same level. It is
// therefore the disk with the lowest id that has most of its headroom, or else the emptiest disk.
func lastDisks(fullestFirst []*load) map[*load]bool {
	byNode := map[cluster.NodeID]*load{}
	for _, l := range slices.Backward(fullestFirst) {
		roomy := l.free >= l.Space.ClientFloor+uint64(0.75*headroomShare*float64(l.Capacity))
		if kept := byNode[l.Node]; kept == nil || roomy && l.ID < kept.ID {
			byNode[l.Node] = l
		}
	}
	last := make(map[*load]bool, len(byNode))
	for _, l := range byNode {
		last[l] = true
	}
	return last
}

// An allowance says which space one need may use.
type allowance struct {
	q     *queue
	n     *need
	space *classSpace
	// apart means that the set has copies, and that the cluster was built to keep them on different nodes.
	apart bool
	// finishes means that the waiting data of all volumes should fit below the clients' watermark.
	finishes bool
	// needsAll means that the repair may use the last reserves, and will have to.
	needsAll bool
	deepest  depth
}

func (q *queue) allowance(n *need, candidates []candidate) allowance {
	s := n.set
	a := allowance{q: q, n: n, space: q.spaceOf(s.Disk), deepest: belowMark}
	a.apart = s.Code.IsZero() && a.space.nodes >= int(s.Copies)
	var room uint64
	for _, c := range candidates {
		switch l := q.loads[c.ID]; {
		case a.doubles(c):
		case a.spares(l):
			room += minus(l.free, c.ordinaryFloor())
		default:
			room += minus(l.free, c.Space.ClientFloor)
		}
	}
	waiting := q.backlog(n)
	ofAllVolumes := uint64(float64(waiting) * q.scale)
	a.finishes = n.reason != Balance && ofAllVolumes <= room
	from := q.loads[n.from]
	lacksNodes := a.apart && q.level(s.Disk, int(s.Copies)) > nodeLevel
	switch {
	case n.endangered():
		a.deepest = lastReserve
	case n.reason != Lost || lacksNodes || waiting > a.space.room:
	case (from == nil || from.Removed) && ofAllVolumes <= a.space.room:
		a.deepest = lastReserve
	case from != nil && from.node.up && !from.Awaited:
		a.deepest = otherReserve
	}
	a.needsAll = a.deepest == lastReserve && !n.endangered() && !a.finishes && float64(waiting) > usableShare*float64(a.space.room-a.space.lastRoom)
	return a
}

// cost rates what a grant takes from the clients. Lower is better.
func (a *allowance) cost(g grant) int {
	if a.needsAll {
		return 0
	}
	return oneIf(g.depth > belowMark) + oneIf(g.depth == lastReserve)
}

// contested reports whether space is short and the candidate is on the lost disk's node. All sets
// of that disk can go to that node, so its space is kept for those that fit nowhere else.
func (a *allowance) contested(c candidate) bool {
	from := a.q.stores[a.n.from]
	return c.Measured && !a.finishes && a.deepest > belowMark && from != nil && from.Node == c.Node
}

// spares reports whether a disk keeps its headroom even if the work could finish with it. That holds
// for the moves that no administrator has asked for.
func (a *allowance) spares(l *load) bool {
	unasked := a.n.reason == Lost || a.n.reason == Widen || a.n.reason == Domain
	return unasked && a.space.last[l]
}

// doubles reports whether the candidate's node would have a second copy, which it is not meant to.
func (a *allowance) doubles(c candidate) bool { return a.apart && c.neighbors > 0 && !a.n.endangered() }

// ordinaryFloor returns the free bytes that the need leaves on a candidate if it has a choice.
func (a *allowance) ordinaryFloor(c candidate) uint64 {
	if a.doubles(c) && a.n.rank() == lackingRank {
		return max(c.ordinaryFloor(), c.Space.ClientFloor+uint64(doubledGrowth*float64(c.Space.Stored)))
	}
	return c.ordinaryFloor()
}

// grant returns the least space of a candidate that holds the set.
func (a *allowance) grant(c candidate) grant {
	if c.Full {
		return grant{depth: tooFull}
	}
	if !c.Measured {
		return grant{}
	}
	l := a.q.loads[c.ID]
	size := a.n.set.diskBytes()
	if c.ID == a.n.set.Begun {
		size = 0 // only the disk knows how much is left to copy, and it refuses what does not fit
	}
	if floor := a.ordinaryFloor(c); l.free >= floor+size {
		return grant{depth: belowHeadroom, floor: floor}
	}
	mayReachMark := a.finishes && !a.spares(l) || a.n.endangered() || a.staysEmptiest(l, size)
	if mayReachMark && !a.doubles(c) && l.free >= c.Space.ClientFloor+size {
		return grant{depth: belowMark, floor: c.Space.ClientFloor}
	}
	g := grant{depth: otherReserve, floor: c.Space.RepairFloor}
	switch {
	case a.space.last[l]:
		g.depth = lastReserve
	case a.space.chosen[l]:
		g.depth = chosenReserve
	}
	if g.depth > a.deepest || l.free < g.floor+size {
		return grant{depth: tooFull}
	}
	return g
}

// staysEmptiest reports whether no other disk is emptier than l with size more bytes. That lets the
// replacement of a disk become as full as the others.
func (a *allowance) staysEmptiest(l *load, size uint64) bool {
	all := a.space.loads
	return len(all) > 1 && all[len(all)-1] == l && l.fill(size) <= all[len(all)-2].fill(0)
}

// missing returns how many more free bytes the candidates need for the volume's waiting data, at least.
// It returns 0 if that is unknown.
func (q *queue) missing(n *need, candidates []candidate) uint64 {
	a := q.allowance(n, candidates)
	var all, most uint64
	measured := false
	for _, c := range candidates {
		room := minus(q.loads[c.ID].free, a.ordinaryFloor(c))
		all += room
		most = max(most, room)
		measured = measured || c.Measured
	}
	if !measured {
		return 0
	}
	return max(minus(q.backlog(n), all), minus(n.set.diskBytes(), most))
}

// rebalanceMayHelp reports whether the missing bytes are free on disks that are emptier than the rest,
// and other data could go there from a candidate. That would make room for the waiting set.
func (q *queue) rebalanceMayHelp(n *need, candidates []candidate, missing uint64) bool {
	a := q.allowance(n, candidates)
	var room uint64
	for _, l := range a.space.emptier() {
		room += minus(l.free, l.ordinaryFloor())
	}
	if room < missing {
		return false
	}
	donors := q.donors(n.set.Disk)
	return slices.ContainsFunc(candidates, func(c candidate) bool { return donors[c.ID] && !a.doubles(c) })
}

// emptier returns the disks that a rebalance would fill.
func (c *classSpace) emptier() (loads []*load) {
	for _, l := range c.loads {
		if l.Measured && l.fill(0) < c.meanFill-even {
			loads = append(loads, l)
		}
	}
	return loads
}

// donors returns the disks from which a set may move to an emptier disk of a class. It caches the result.
func (q *queue) donors(class cluster.DiskClass) map[cluster.StoreID]bool {
	space := q.spaceOf(class)
	if space.donors != nil {
		return space.donors
	}
	space.donors = map[cluster.StoreID]bool{}
	emptier := space.emptier()
	judged := map[shape]bool{}
	for i := range q.in.Sets {
		s := &q.in.Sets[i]
		if !s.Used || s.State == Retired || judged[s.shape()] {
			continue
		}
		judged[s.shape()] = true
		if _, hasNeed := q.needOf(s); hasNeed {
			continue // a rebalance skips such sets
		}
		for _, from := range q.members(s) {
			takesSet := func(to *load) bool { return suits(s.Disk, to.Store) && q.mayReplace(s, from, to.Store) }
			if !space.donors[from.ID] {
				space.donors[from.ID] = slices.ContainsFunc(emptier, takesSet)
			}
		}
	}
	return space.donors
}
