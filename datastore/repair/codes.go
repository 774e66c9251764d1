package repair

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/hawserfs/hawser/cluster"
)

// CodeFits returns nil if the stores can form a set for a code: k+m stores with at most m on any
// node, so that k shards survive the loss of a node. Lost and draining stores do not count;
// stores that are briefly down do. Otherwise it returns an EINVAL that explains what is missing.
func CodeFits(stores []Store, code cluster.Code) error {
	if !code.Valid() {
		return fmt.Errorf("unsupported erasure code %v: %w", code, cluster.EINVAL)
	}
	disks := make([]disk, 0, len(stores))
	nodes := map[cluster.NodeID]int{}
	for i := range stores {
		if s := &stores[i]; s.takes() {
			disks = append(disks, *s)
			nodes[s.Node]++
		}
	}
	if spread(disks, code, nil, nil) != nil {
		return nil
	}
	can := 0 // shards that the stores can hold
	for _, n := range nodes {
		can += min(n, int(code.M))
	}
	return fmt.Errorf("code %v puts %d shards of each blob on as many disks, at most %d of them on one node, to survive the loss of a node: "+
		"the %d disks on %d nodes that are neither lost nor drained can hold %d; add nodes, or choose a code with fewer shards: %w",
		code, code.Shards(), code.M, len(disks), len(nodes), can, cluster.EINVAL)
}

// spread chooses the members of a coded set, including first if it is not nil. It minimizes
// their sharing, puts at most m on a node, and breaks ties by cost. It returns nil if there are
// too few stores.
//
// It greedily adds the store that shares least with those already chosen. That is optimal for
// any first store, because sharing is a sum of convex terms for each rack and node.
func spread(disks []disk, code cluster.Code, first *disk, cost func(chosen []*disk, d *disk) int) []*disk {
	return spreadWithin(0, disks, code, first, cost)
}

// spreadWithin is spread under a rule for pools. Its result may not have the lowest sharing.
func spreadWithin(rule poolRule, disks []disk, code cluster.Code, first *disk, cost func(chosen []*disk, d *disk) int) []*disk {
	chosen := make([]*disk, 0, code.Shards())
	if first != nil {
		chosen = append(chosen, first)
	}
	for len(chosen) < code.Shards() {
		var best *disk
		bestShare, bestCost := 0, 0
		for i := range disks {
			d := &disks[i]
			share, there, same := sharesWith(chosen, d)
			if there || same >= int(code.M) || rule.full(chosen, d) {
				continue
			}
			c := 0
			if cost != nil {
				c = cost(chosen, d)
			}
			if best == nil || cmp.Or(cmp.Compare(share, bestShare), cmp.Compare(c, bestCost)) < 0 {
				best, bestShare, bestCost = d, share, c
			}
		}
		if best == nil {
			return nil
		}
		chosen = append(chosen, best)
	}
	return chosen
}

// sharesWith returns d's sharing penalty with the chosen disks, whether it is one of them, and
// how many of them are on its node.
func sharesWith(chosen []*disk, d *disk) (share int, there bool, same int) {
	for _, c := range chosen {
		there = there || c.ID == d.ID
		if c.Node == d.Node {
			same++
		}
		share += shared(c, d)
	}
	return share, there, same
}

// codes returns the requested codes, followed by those of the other existing sets.
func (p *planner) codes() []cluster.Code {
	codes := slices.Clone(p.in.Codes)
	for i := range p.in.Sets {
		if c := p.in.Sets[i].Code; !c.IsZero() && !slices.Contains(codes, c) {
			codes = append(codes, c)
		}
	}
	return codes
}

// A coding is an erasure code together with a disk class.
type coding struct {
	cluster.Code
	disk cluster.DiskClass
}

// copiesCode returns the code with which spread chooses the members of a replicated set: any of
// them may share a node.
func copiesCode(width int) cluster.Code { return cluster.Code{M: uint8(width)} }

// makeCoded plans the writable sets of a code on the disks in pool. An empty set that no longer
// fits is reused with other members, and keeps its code.
func (p *planner) makeCoded(code coding, pool []disk) {
	var up []disk
	for i := range pool {
		if d := &pool[i]; d.Up && !d.Full {
			up = append(up, *d)
		}
	}
	m := codedSets{planner: p, code: code, uses: map[cluster.StoreID]int{}, pairs: map[[2]cluster.StoreID]int{}, best: -1, bestUp: -1}
	m.steps = make(map[cluster.StoreID]int, len(pool))
	for i, step := range useSteps(pool) {
		m.steps[pool[i].ID] = step
	}
	if slices.Contains(p.in.Codes, code.Code) {
		m.best, m.bestUp = p.least(code), least(up, code.Code)
	}
	for i := range p.in.Sets {
		if s := &p.in.Sets[i]; s.Code == code.Code && s.Disk == code.disk && s.State != Retired && !s.Closed {
			m.look(s)
		}
	}
	m.cover(pool, p.perStore(1, code), m.best)
	// Keep a set without each node, so that writes continue at once if it goes down.
	nodes := map[cluster.NodeID]bool{}
	for i := range pool {
		if node := pool[i].Node; !nodes[node] {
			nodes[node] = true
			m.without(pool, node)
		}
	}
	if !m.writable {
		clear(m.uses) // these counted sets that are not writable
		clear(m.pairs)
		m.cover(up, setsPerStoreDown, m.bestUp)
	}
	p.idle(m.spare)
}

// setsPerStoreDown replaces setsPerStore for the coded sets that are created because no existing
// one has all its members up.
const setsPerStoreDown = 2

// least returns the lowest possible sharing of a set of a code among all eligible stores, or -1
// if no set is possible. It caches the result.
func (p *planner) least(code coding) int {
	n, ok := p.shares[code]
	if !ok {
		n = least(p.pool(code.disk), code.Code)
		p.shares[code] = n
	}
	return n
}

// least returns the lowest possible sharing of a coded set of disks, or -1 if no set is
// possible.
func least(disks []disk, code cluster.Code) int {
	if members := spread(disks, code, nil, nil); members != nil {
		return sharing(members)
	}
	return -1
}

// codedSets are the sets of one code in a plan.
type codedSets struct {
	*planner
	code   coding
	best   int // the lowest possible sharing, or -1 if no set is possible
	bestUp int // the same, among the stores that are up and not full
	uses   map[cluster.StoreID]int
	steps  map[cluster.StoreID]int // see useSteps
	pairs  map[[2]cluster.StoreID]int
	sets   [][]cluster.StoreID // existing and planned sets
	spare  []*Set
	// writable says that there is a set whose members are all up.
	writable bool
}

// look adds an existing set to the plan's counts, or to the spare sets.
func (m *codedSets) look(s *Set) {
	idle := !s.Used && !m.busy[s.ID]
	if !m.fits(s) {
		if idle {
			m.spare = append(m.spare, s)
		} else {
			m.unfit = append(m.unfit, s)
		}
		return
	}
	m.count(s.Members)
	if idle && s.State == ReadOnly {
		m.become(s, Writable)
	}
	if (s.State == Writable || idle) && !m.busy[s.ID] {
		m.writable = m.writable || m.allUp(s.Members)
	}
}

// fits reports whether a set is suitable for writes: none of its members must be replaced, and
// its sharing is the lowest possible among all stores, or among those that are up.
func (m *codedSets) fits(s *Set) bool {
	members := m.members(s)
	if m.best < 0 || len(members) != m.code.Shards() || slices.ContainsFunc(members, func(d *disk) bool { return !d.takes() || !suits(m.code.disk, d) }) {
		return false
	}
	share := sharing(members)
	return share <= m.best || share <= m.bestUp && m.allUp(s.Members)
}

func (m *codedSets) allUp(members []cluster.StoreID) bool {
	for _, id := range members {
		if d := m.stores[id]; d == nil || !d.Up || d.Full {
			return false
		}
	}
	return true
}

func (m *codedSets) count(members []cluster.StoreID) {
	m.sets = append(m.sets, members)
	for i, a := range members {
		m.uses[a] += m.steps[a]
		for _, b := range members[i+1:] {
			m.pairs[pair(a, b)]++
		}
	}
}

// cover plans sets of disks, with a sharing of at most share, until each disk is in perStore
// sets.
func (m *codedSets) cover(disks []disk, perStore, share int) {
	for {
		first := m.leastUsed(disks)
		if first == nil || m.uses[first.ID] >= perStore*oneUse || !m.make(disks, first, share) {
			return
		}
	}
}

// without plans a set that avoids a node, if none exists and one with the lowest sharing is
// possible.
func (m *codedSets) without(disks []disk, node cluster.NodeID) {
	if slices.ContainsFunc(m.sets, func(members []cluster.StoreID) bool {
		return !slices.ContainsFunc(members, func(id cluster.StoreID) bool { return m.stores[id].Node == node })
	}) {
		return
	}
	rest := slices.DeleteFunc(slices.Clone(disks), func(d disk) bool { return d.Node == node })
	m.make(rest, m.leastUsed(rest), m.best)
}

func (m *codedSets) leastUsed(disks []disk) (first *disk) {
	for i := range disks {
		if d := &disks[i]; first == nil || m.uses[d.ID] < m.uses[first.ID] {
			first = d
		}
	}
	return first
}

// make plans a set that includes first and has a sharing of at most share. It reports whether
// that was possible.
func (m *codedSets) make(disks []disk, first *disk, share int) bool {
	if first == nil {
		return false
	}
	cost := func(chosen []*disk, d *disk) int {
		cost, step := m.uses[d.ID], m.steps[d.ID]
		for _, c := range chosen {
			cost += 4 * step * m.pairs[pair(c.ID, d.ID)]
		}
		return cost
	}
	rule := m.poolRule(&Set{Code: m.code.Code, Disk: m.code.disk})
	chosen := spreadWithin(rule, disks, m.code.Code, first, cost)
	if rule != 0 && (chosen == nil || sharing(chosen) > share) {
		chosen = spread(disks, m.code.Code, first, cost)
	}
	if chosen == nil || sharing(chosen) > share {
		return false
	}
	members := newSet(chosen, 1).members
	// Rotate the members, because the first ones hold the data shards and serve the reads.
	turn := len(m.sets) % len(members)
	put := Set{Members: slices.Concat(members[turn:], members[:turn]), Copies: 1, Code: m.code.Code, Disk: m.code.disk}
	m.spare = m.planner.make(put, m.spare)
	m.count(put.Members)
	m.writable = m.writable || m.allUp(put.Members)
	return true
}
