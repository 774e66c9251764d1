package repair

import (
	"cmp"
	"slices"

	"github.com/hawserfs/hawser/cluster"
)

// A limit says how full a move may make a disk. A higher limit takes more space.
type limit uint8

const (
	growthLimit   limit = iota // leaves clients room for the disk's data to grow by growthShare
	headroomLimit              // leaves clients headroomShare of the disk
	clientLimit                // the clients' watermark
	repairLimit                // the repair watermark
)

const growthShare, headroomShare = 0.125, 0.02

// A purpose says what the space of a move buys.
type purpose uint8

const (
	forEndangered  purpose = iota // one more failure would lose the data
	forRemovedDisk                // an administrator has removed the lost disk
	forFailedDisk                 // the lost disk's node runs, so the disk is unlikely to return
	forRequest                    // a drain, or a change of the disk class
	forRepair                     // a node is down, or the set is too narrow or badly spread
	forBalance
	forLittleGain // the work cannot finish, or the move gives a node a second copy
)

// spacePolicy says how full a move may make a disk. A move starts only if its whole set fits.
// Each node has a last disk (see lastDisks), on which some purposes leave clients more.
var spacePolicy = [...]struct{ disk, lastDisk limit }{
	forEndangered:  {disk: repairLimit, lastDisk: repairLimit},
	forRemovedDisk: {disk: repairLimit, lastDisk: repairLimit},
	forFailedDisk:  {disk: repairLimit, lastDisk: headroomLimit},
	forRequest:     {disk: clientLimit, lastDisk: clientLimit},
	forRepair:      {disk: clientLimit, lastDisk: headroomLimit},
	forBalance:     {disk: headroomLimit, lastDisk: headroomLimit},
	forLittleGain:  {disk: growthLimit, lastDisk: growthLimit},
}

// floor returns the bytes that are free on the store at a limit.
func (s *Store) floor(l limit) uint64 {
	headroom := uint64(headroomShare * float64(s.Capacity))
	switch l {
	case growthLimit:
		return s.Space.ClientFloor + max(headroom, uint64(growthShare*float64(s.Space.Stored)))
	case headroomLimit:
		return s.Space.ClientFloor + headroom
	case clientLimit:
		return s.Space.ClientFloor
	}
	return s.Space.RepairFloor
}

// diskBytes returns the space that the set takes on each member.
func (s *Set) diskBytes() uint64 { return s.Bytes + s.Blobs*copyHeader }

// diskBytes returns the space that the counted set of a move takes on its target.
func (p *Progress) diskBytes() uint64 {
	counted := Set{Bytes: p.AllBytes.Load(), Blobs: p.AllBlobs.Load()}
	return counted.diskBytes()
}

// minus returns a-b, or 0 if b is larger.
func minus(a, b uint64) uint64 { return a - min(a, b) }

// A classSpace describes the space of the disks of one class that are up.
type classSpace struct {
	loads    []*load // the fullest first
	meanFill float64
	nodes    int            // that have such disks, also lost ones
	last     map[*load]bool // see lastDisks
}

// spaceOf returns the space of a disk class. It caches the result.
func (q *queue) spaceOf(class cluster.DiskClass) *classSpace {
	c := &q.spaces[class]
	if c.last != nil {
		return c
	}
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
	for _, l := range c.loads {
		c.meanFill += l.fill(0) / float64(len(c.loads))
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

// limit returns the entry of spacePolicy for a disk.
func (c *classSpace) limit(p purpose, l *load) limit {
	if c.last[l] {
		return spacePolicy[p].lastDisk
	}
	return spacePolicy[p].disk
}

// purposeOf returns the purpose of a need, provided that its work can finish.
func (q *queue) purposeOf(n *need) purpose {
	switch from := q.loads[n.from]; {
	case n.endangered():
		return forEndangered
	case n.reason == Balance:
		return forBalance
	case n.reason == Drain || n.reason == Class:
		return forRequest
	case n.reason != Lost:
		return forRepair
	case from == nil || from.Removed:
		return forRemovedDisk
	case from.node.up && !from.Awaited:
		return forFailedDisk
	}
	return forRepair
}

// shortfall returns how many bytes are missing to finish all the work that a need is part of.
func (q *queue) shortfall(n *need, p purpose) uint64 {
	s, from := n.set, q.loads[n.from]
	// If the set needs every node, only one node can take the new member. That is usually the old member's node.
	vacant := q.vacantNode(n)
	only := vacant
	if only == nil && q.needsAllNodes(s) && (n.reason == Lost || n.reason == Drain) && from != nil && from.node.takes {
		only = from.node
	}
	space := q.spaceOf(s.Disk)
	var work, room uint64 // of all volumes
	for _, l := range q.loads {
		switch {
		case !suits(s.Disk, l.Store), only != nil && l.node != only:
		case l.Lost && p != forRequest, l.Draining && n.reason == Drain:
			work += l.stored
		case l.Up && l.takes():
			room += minus(l.free, l.floor(space.limit(p, l)))
		}
	}
	switch {
	case only == nil:
		work = max(work, q.backlog(n))
	case n.reason != Drain:
		work = minus(work, only.leaving[s.Disk])
	}
	if vacant != nil {
		work += vacant.joining[s.Disk]
	}
	return minus(work, room)
}

// needsAllNodes reports whether a set is spread properly only if it has members on every node that is up.
func (q *queue) needsAllNodes(s *Set) bool {
	return q.nodesUp(s.Disk)*max(1, int(s.Code.M)) == max(int(s.Copies), s.Code.Shards())
}

// vacantNode returns the only node that can add the copy which a set lacks, if the set has no member there.
// Such a set is too narrow, or has lost one of two copies on a node. For any other need, vacantNode returns nil.
func (q *queue) vacantNode(n *need) (vacant *nodeLoad) {
	s, from := n.set, q.loads[n.from]
	if !s.Code.IsZero() || !q.needsAllNodes(s) {
		return nil
	}
	// The data of a node that is down competes for the space of all other nodes.
	widens := n.reason == Widen && q.spaceOf(s.Disk).nodes == q.nodesUp(s.Disk)
	replacesDisk := n.reason == Lost && from != nil && from.node.takes
	if !widens && !replacesDisk {
		return nil
	}
	pool := q.pool(s.Disk)
	for i := range pool {
		node := q.loads[pool[i].ID].node
		onNode := func(id cluster.StoreID) bool { return q.loads[id] != nil && q.loads[id].node == node }
		if !pool[i].Up || node == vacant || slices.ContainsFunc(s.Members, onNode) {
			continue
		}
		if vacant != nil {
			return nil
		}
		vacant = node
	}
	return vacant
}

// An allowance says which space one need may use.
type allowance struct {
	q       *queue
	set     *Set
	space   *classSpace
	purpose purpose
	missing uint64 // bytes, without which the work cannot finish
}

func (q *queue) allowance(n *need) allowance {
	a := allowance{q: q, set: n.set, space: q.spaceOf(n.set.Disk), purpose: q.purposeOf(n)}
	if a.purpose != forBalance {
		a.missing = q.shortfall(n, a.purpose)
	}
	if a.missing > 0 && a.purpose != forEndangered {
		a.purpose = forLittleGain
	}
	return a
}

// limit returns how full the need may make a candidate.
func (a *allowance) limit(c candidate) limit {
	p := a.purpose
	meantApart := a.set.Code.IsZero() && a.space.nodes >= int(a.set.Copies)
	if meantApart && c.neighbors > 0 && p != forEndangered && p != forBalance {
		p = forLittleGain
	}
	return a.space.limit(p, a.q.loads[c.ID])
}

// grant returns the lowest limit, from headroomLimit on, within which a candidate holds the set.
func (a *allowance) grant(c candidate) (granted limit, fits bool) {
	if c.Full || !c.Measured {
		return headroomLimit, !c.Full
	}
	size := a.set.diskBytes()
	if c.ID == a.set.Begun {
		size = 0 // only the disk knows how much is left to copy, and it refuses what does not fit
	}
	highest := a.limit(c)
	for l := min(headroomLimit, highest); l <= highest; l++ {
		if a.q.loads[c.ID].free >= c.floor(l)+size {
			return l, true
		}
	}
	return 0, false
}

// cost rates what a grant takes from the clients. Lower is better.
func (a *allowance) cost(c candidate, granted limit) int {
	takesLastSpace := granted > headroomLimit && a.space.last[a.q.loads[c.ID]]
	return oneIf(granted == repairLimit) + 2*oneIf(takesLastSpace)
}

// lacking returns how many more free bytes the need's work requires, at least. It returns 0 if that is unknown.
func (a *allowance) lacking(candidates []candidate) uint64 {
	if !slices.ContainsFunc(candidates, func(c candidate) bool { return c.Measured }) {
		return 0
	}
	var most uint64
	for _, c := range candidates {
		most = max(most, minus(a.q.loads[c.ID].free, c.floor(a.limit(c))))
	}
	return max(a.missing, minus(a.set.diskBytes(), most))
}
