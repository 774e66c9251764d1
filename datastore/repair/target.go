package repair

import (
	"slices"

	"github.com/hawserfs/hawser/cluster"
)

// Data is lost when too many disks of one set fail together, so the risk grows with the number of
// distinct combinations of disks, and not with the number of sets. The sets of one combination
// therefore follow each other to one new member while it has room, even if they must queue for it.

const (
	// maxLead is how much fuller than the mean a disk may become, as a fraction of its capacity, before
	// sets stop following each other to it. A combination has about an eighth of a disk's data.
	maxLead = 0.15
	// nodeLoadCost is how much fuller a disk counts for each move that its node receives.
	nodeLoadCost = 0.02
	// A combination of copies gets a second target if the cluster has disksPerSplit disks for each
	// batch, and the batch fills splitShare of a disk. Its two other members can feed two targets,
	// and the halves are too small to be split again.
	disksPerSplit, splitShare = 64, 0.06
)

// A combination identifies a group of disks in any order. It is the sum of their ids' hashes, so a
// member can be added or subtracted. Its 64 bits make a collision negligible.
type combination uint64

func combinationOf(ids ...cluster.StoreID) (c combination) {
	for _, id := range ids {
		c += combination(mix(uint64(id))) // 0 for the id 0, which stands for no disk
	}
	return c
}

// A shape is what the sets have in common that the planner treats alike.
type shape struct {
	members combination
	copies  uint8
	coding  coding
}

func (s *Set) shape() shape {
	return shape{members: combinationOf(s.Members...), copies: s.Copies, coding: coding{s.Code, s.Disk}}
}

// with returns the shape that has another member in place of one. Either id may be 0.
func (s shape) with(from, to cluster.StoreID) shape {
	s.members += combinationOf(to) - combinationOf(from)
	return s
}

// completions maps a shape that lacks one member to the disks that complete it in some set with data.
type completions map[shape][]cluster.StoreID

func (c completions) add(s shape, members []cluster.StoreID) {
	for _, id := range members {
		rest := s.with(id, 0)
		if slices.Contains(c[rest], id) {
			return // the whole shape is known
		}
		c[rest] = append(c[rest], id)
	}
}

// completions returns the completions of the sets, and of what the running moves will make of them.
func (p *planner) completions() completions {
	c := completions{}
	for i := range p.in.Sets {
		if s := &p.in.Sets[i]; s.Used && s.State != Retired {
			c.add(s.shape(), s.Members)
		}
	}
	for i := range p.in.Busy {
		m := &p.in.Busy[i]
		c.add(m.Set.shape().with(m.From, m.To), m.Members())
	}
	return c
}

// A candidate is a disk that may join a set, if it has the space.
type candidate struct {
	*disk
	crowding  int // of the set with this disk
	neighbors int // other members on its node
}

// candidates returns the disks that may join the members that a set keeps.
func (p *planner) candidates(s *Set, keep []*disk) []candidate {
	rule, kept := p.poolRule(s), p.crowding(s, keep)
	pool, most := p.pool(s.Disk), p.nodeLimit(s, keep)
	list := make([]candidate, 0, len(pool))
	for i := range pool {
		d := &pool[i]
		if !d.Up || s.has(d.ID) {
			continue
		}
		share, _, same := sharesWith(keep, d)
		if same >= most {
			continue // the set would not survive the loss of that node
		}
		c := candidate{disk: d, crowding: kept + share*sharingWeight, neighbors: same}
		if rule.full(keep, d) {
			c.crowding++
		}
		list = append(list, c)
	}
	return list
}

// kept returns the members that are left of a set without the member from.
func (p *planner) kept(s *Set, from cluster.StoreID) []*disk {
	return slices.DeleteFunc(p.members(s), func(d *disk) bool { return d.ID == from })
}

// targets returns the candidates that would meet a need.
func (p *planner) targets(n *need) []candidate {
	list := p.candidates(n.set, p.kept(n.set, n.from))
	switch n.reason {
	case Domain:
		now := p.crowding(n.set, p.members(n.set))
		return slices.DeleteFunc(list, func(c candidate) bool { return c.crowding >= now })
	case Balance:
		return slices.DeleteFunc(list, func(c candidate) bool { return c.ID != n.to })
	}
	return list
}

// oneIf returns 1 for true and 0 for false.
func oneIf(b bool) int {
	if b {
		return 1
	}
	return 0
}

// target returns the best of the candidates on which a set fits, or nil.
func (q *queue) target(n *need, b *batch, candidates []candidate) (best *disk, granted limit) {
	s := n.set
	allowed := q.allowance(n)
	followed := q.followed(n, b)
	var least [12]int
	for _, c := range candidates {
		g, fits := allowed.grant(c)
		if !fits {
			continue
		}
		l := q.loads[c.ID]
		follows := slices.Contains(followed, c.ID)
		busy := l.receives(n.rank()) || l.promised > 0 && !follows || slices.Contains(q.in.Occupied, c.ID)
		fill := l.fill(l.promised) + nodeLoadCost*float64(l.node.moves)
		// Lower is better, and the first difference decides.
		rating := [...]int{
			oneIf(s.Code.IsZero()) * c.neighbors,
			allowed.cost(c, g),
			oneIf(c.ID == s.Avoid),
			c.crowding,
			oneIf(c.Slow),
			oneIf(c.ID != s.Begun),
			int(max(g, headroomLimit)),
			oneIf(!follows),
			oneIf(busy),
			q.drawback(s.Disk, c.disk),
			int(200 * fill),
			q.used[c.ID],
		}
		if best == nil || slices.Compare(rating[:], least[:]) < 0 {
			best, granted, least = c.disk, g, rating
		}
	}
	return best, granted
}

// followed returns the targets that give a set an existing combination, or none if it should begin another.
func (q *queue) followed(n *need, b *batch) (ids []cluster.StoreID) {
	space := q.spaceOf(n.set.Disk)
	for _, id := range q.completions[n.set.shape().with(n.from, 0)] {
		l := q.loads[id]
		if l != nil && id != n.from && l.takes() && l.fill(0) <= space.meanFill+maxLead {
			ids = append(ids, id)
		}
	}
	if len(ids) != 1 || n.reason != Lost || !n.set.Code.IsZero() || n.up < 2 {
		return ids
	}
	first := q.loads[ids[0]]
	large := float64(b.bytes) > splitShare*float64(first.Capacity)
	if large && first.receives(n.rank()) && len(space.loads) >= disksPerSplit*len(q.batches) {
		return nil
	}
	return ids
}
