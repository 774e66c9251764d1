package repair

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/hawserfs/hawser/cluster"
)

// CodeFits returns nil if sets of a code can be made of the stores as they are:
// of k+m stores of which no node has more than m, so that the loss of a node
// leaves k shards. Stores that are lost or to be emptied do not count, those
// that are away for a moment do. Otherwise the error, EINVAL, says what is
// missing.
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
	can := 0 // shards that there is room for
	for _, n := range nodes {
		can += min(n, int(code.M))
	}
	return fmt.Errorf("code %v puts %d shards of each blob on as many stores, at most %d of them on one node, to survive the loss of a node: "+
		"the %d stores on %d nodes that are neither lost nor drained can hold %d; add nodes, or choose a code with fewer shards: %w",
		code, code.Shards(), code.M, len(disks), len(nodes), can, cluster.EINVAL)
}

// spread chooses the stores of a set of a code, first among them if that is not
// nil: they share as little as any can, no node has more than the code makes up
// for, and of those that are as good in that the ones that cost least are taken.
// nil if there are not enough.
//
// One store after the other is added that shares least with those before. That
// finds the best there is from any first one: what a set shares is a sum over
// racks and their nodes, each part of which grows faster the more of them are in
// the set.
func spread(disks []disk, code cluster.Code, first *disk, cost func(chosen []*disk, d *disk) int) []*disk {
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
			if there || same >= int(code.M) {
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

// sharesWith returns how much a disk shares with those of a set, whether it is
// one of them, and how many of them are on its node.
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

// codes returns the codes that there are to be sets for, and then those of sets
// that are there all the same.
func (p *planner) codes() []cluster.Code {
	codes := slices.Clone(p.in.Codes)
	for i := range p.in.Sets {
		if c := p.in.Sets[i].Code; !c.IsZero() && !slices.Contains(codes, c) {
			codes = append(codes, c)
		}
	}
	return codes
}

// A coding is a code, and the class of the disks that its shards are to be on.
type coding struct {
	cluster.Code
	disk cluster.DiskClass
}

// makeCoded plans the sets of a code that writers go to. A set without blobs that
// is of no use any more gets other members, and stays one of its code.
func (p *planner) makeCoded(code coding) {
	var up []disk
	pool := p.pool(code.disk)
	for i := range pool {
		if d := &pool[i]; d.Up && !d.Full {
			up = append(up, *d)
		}
	}
	m := codedSets{planner: p, code: code, uses: map[cluster.StoreID]int{}, pairs: map[[2]cluster.StoreID]int{}, best: -1, bestUp: -1}
	if slices.Contains(p.in.Codes, code.Code) {
		m.best, m.bestUp = p.least(code), least(up, code.Code)
	}
	for i := range p.in.Sets {
		if s := &p.in.Sets[i]; s.Code == code.Code && s.Disk == code.disk && s.State != Retired {
			m.look(s)
		}
	}
	m.cover(pool, setsPerStore, m.best)
	// One without each node, so that writing goes on at once while it is down.
	nodes := map[cluster.NodeID]bool{}
	for i := range pool {
		if node := pool[i].Node; !nodes[node] {
			nodes[node] = true
			m.without(node)
		}
	}
	if !m.writable {
		clear(m.uses) // by sets that can't be written to
		clear(m.pairs)
		m.cover(up, setsPerStoreDown, m.bestUp)
	}
	p.idle(m.spare)
}

// setsPerStoreDown is how many sets of a code each store is in that are made since
// some of the others have a member that is down.
const setsPerStoreDown = 2

// least is how little the members of a set of a code can share, of all stores
// that may be any; -1: there can be none.
func (p *planner) least(code coding) int {
	n, ok := p.shares[code]
	if !ok {
		n = least(p.pool(code.disk), code.Code)
		p.shares[code] = n
	}
	return n
}

// least is how little the stores of a set of a code can share; -1: there is none.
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
	best   int // what the members of a set share, at the least; -1: there can be none
	bestUp int // likewise of those that are up and not full
	uses   map[cluster.StoreID]int
	pairs  map[[2]cluster.StoreID]int
	sets   [][]cluster.StoreID // that there are, and that are made
	spare  []*Set
	// writable says that there is a set whose members are all up.
	writable bool
}

// look takes account of a set that is there.
func (m *codedSets) look(s *Set) {
	idle := !s.Used && !m.busy[s.ID]
	if !m.fits(s) {
		if idle {
			m.spare = append(m.spare, s)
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

// fits reports whether a set is one that writers may go to: none of its members
// is to go, and they share as little as any; or as those that are up, while some
// are not.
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
		m.uses[a]++
		for _, b := range members[i+1:] {
			m.pairs[pair(a, b)]++
		}
	}
}

// cover makes sets of some stores, whose members share no more than that, until
// each of these is in perStore of them.
func (m *codedSets) cover(disks []disk, perStore, share int) {
	for {
		first := m.leastUsed(disks)
		if first == nil || m.uses[first.ID] >= perStore || !m.make(disks, first, share) {
			return
		}
	}
}

// without makes a set that has no store of a node, if there is none yet and one
// can be that is as good as others.
func (m *codedSets) without(node cluster.NodeID) {
	if slices.ContainsFunc(m.sets, func(members []cluster.StoreID) bool {
		return !slices.ContainsFunc(members, func(id cluster.StoreID) bool { return m.stores[id].Node == node })
	}) {
		return
	}
	rest := slices.DeleteFunc(slices.Clone(m.pool(m.code.disk)), func(d disk) bool { return d.Node == node })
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

// make makes a set with first whose members do not share more than that, and
// reports whether there is one.
func (m *codedSets) make(disks []disk, first *disk, share int) bool {
	if first == nil {
		return false
	}
	chosen := spread(disks, m.code.Code, first, func(chosen []*disk, d *disk) int {
		cost := m.uses[d.ID]
		for _, c := range chosen {
			cost += 4 * m.pairs[pair(c.ID, d.ID)]
		}
		return cost
	})
	if chosen == nil || sharing(chosen) > share {
		return false
	}
	members := newSet(chosen, 1).members
	// Reads take the data shards, which the first ones have: each has its turn.
	turn := len(m.sets) % len(members)
	put := Set{Members: slices.Concat(members[turn:], members[:turn]), Copies: 1, Code: m.code.Code, Disk: m.code.disk}
	m.spare = m.planner.make(put, m.spare)
	m.count(put.Members)
	m.writable = m.writable || m.allUp(put.Members)
	return true
}
