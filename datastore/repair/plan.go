package repair

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/hawserfs/hawser/cluster"
)

// planner is one call of NewPlan.
type planner struct {
	in     *Input
	stores map[cluster.StoreID]*Store
	disks  []disk                      // stores eligible for new sets, in order of preference
	pools  [cluster.DiskClasses][]disk // the eligible stores of each disk class
	used   map[cluster.StoreID]int
	plan   Plan
	busy   map[cluster.ReplicaSetID]bool
	shares map[coding]int // cached results of least
	unfit  []*Set         // sets that would be reused if they were empty

	crowded    map[shape]cluster.StoreID // cached results of apart
	unlimited  bool                      // any number of moves may run at once, as in a preview
	lacksSpace bool                      // a move waits for free space

	largestPool [cluster.DiskClasses]float64   // the largestShare of each disk class
	varieties   [cluster.DiskClasses]variety   // cached for level
	upNodes     [cluster.DiskClasses]int       // cached results of nodesUp
	footprints  [cluster.DiskClasses]footprint // cached results of footprint
}

// A need is a member of a set that should be replaced or added.
type need struct {
	set    *Set
	reason Reason
	from   cluster.StoreID
	to     cluster.StoreID // 0 if not chosen yet
	up     int             // reachable members
	spare  int             // how many more members the set can lose; negative if data is unreadable now

	readable  int  // lost members that may answer reads
	turn      int  // its position among the moves that balance the stores
	onOneNode bool // see dependsOnNode
}

// endangered reports whether one more failure would lose data that its class should protect from that.
func (n *need) endangered() bool { return n.reason <= Widen && n.spare <= 0 || n.onOneNode }

func (n *need) rank() int { return rank(n.reason, n.endangered()) }

// NewPlan returns the next steps. It is a pure function.
func NewPlan(in *Input) Plan { return newPlanner(in).run() }

func (p *planner) run() Plan {
	needs := p.look()
	p.makeSets()
	p.move(needs)
	return p.plan
}

func newPlanner(in *Input) *planner {
	p := &planner{
		in: in, stores: make(map[cluster.StoreID]*Store, len(in.Stores)), used: map[cluster.StoreID]int{},
		busy: map[cluster.ReplicaSetID]bool{}, crowded: map[shape]cluster.StoreID{},
		shares: map[coding]int{},
	}
	eligible := make([]*disk, 0, len(in.Stores))
	for i := range in.Stores {
		s := &in.Stores[i]
		p.stores[s.ID] = s
		if s.takes() {
			eligible = append(eligible, s)
		}
	}
	p.disks = sortedDisks(eligible, in.Seed)
	for c := range p.pools {
		p.pools[c] = filter(p.disks, func(d *disk) bool { return suits(cluster.DiskClass(c), d) })
		p.largestPool[c] = largestShare(p.pools[c])
	}
	for i := range in.Sets {
		for _, m := range in.Sets[i].Members {
			p.used[m]++
		}
	}
	for _, m := range in.Busy {
		p.busy[m.Set.ID] = true
	}
	return p
}

// filter returns a copy of the disks that match. It allocates once, because there can be thousands.
func filter(disks []disk, match func(*disk) bool) []disk {
	count := 0
	for i := range disks {
		if match(&disks[i]) {
			count++
		}
	}
	matching := make([]disk, 0, count)
	for i := range disks {
		if match(&disks[i]) {
			matching = append(matching, disks[i])
		}
	}
	return matching
}

// pool returns the eligible stores of a disk class.
func (p *planner) pool(disk cluster.DiskClass) []disk { return p.pools[disk] }

// width returns how many members a set for a number of copies can have now.
func (p *planner) width(copies uint8, disk cluster.DiskClass) int {
	return min(int(copies), len(p.pool(disk)))
}

// look returns the needs of the sets that hold blobs, most urgent first. It makes a set writable
// if it has no need and is not being moved.
func (p *planner) look() (needs []need) {
	for i := range p.in.Sets {
		s := &p.in.Sets[i]
		if !s.Used || s.State == Retired || p.busy[s.ID] {
			continue
		}
		if n, ok := p.needOf(s); ok {
			needs = append(needs, n)
		} else if s.State == ReadOnly && !p.bunched(s) {
			p.become(s, Writable)
		}
	}
	if p.in.Balance {
		needs = append(needs, p.balance(needs)...)
	}
	slices.SortFunc(needs, func(a, b need) int {
		return cmp.Or(cmp.Compare(a.rank(), b.rank()), cmp.Compare(a.urgency(), b.urgency()), cmp.Compare(a.spare, b.spare),
			cmp.Compare(a.reason, b.reason), -cmp.Compare(a.set.Begun, b.set.Begun), cmp.Compare(a.turn, b.turn), cmp.Compare(a.set.ID, b.set.ID))
	})
	return needs
}

// become plans a change of a set's state.
func (p *planner) become(s *Set, state SetState) {
	put := *s
	put.State = state
	p.plan.Put = append(p.plan.Put, put)
}

// urgency returns the need's priority. Missing copies come first.
func (n *need) urgency() Reason {
	if n.reason == Widen {
		return Lost
	}
	return n.reason
}

// needOf returns the most urgent need of a set.
func (p *planner) needOf(s *Set) (n need, ok bool) {
	n.set = s
	var lost, excused, draining, misplaced cluster.StoreID
	for _, m := range s.Members {
		st := p.stores[m]
		if st != nil && st.Readable {
			n.readable++
		}
		switch {
		case st == nil || st.Lost:
			if lost == 0 || s.BegunShard > 0 && s.shard(m) == s.BegunShard {
				lost = m
			}
			continue
		case !suits(s.Disk, st) && (misplaced == 0 || s.BegunShard > 0 && s.shard(m) == s.BegunShard):
			misplaced = m
		case st.Draining && (draining == 0 || s.BegunShard > 0 && s.shard(m) == s.BegunShard):
			draining = m
		}
		if st.Excused && (excused == 0 || s.BegunShard > 0 && s.shard(m) == s.BegunShard) {
			excused = m
		}
		if st.Up {
			n.up++
		}
	}
	n.spare = n.up - s.Code.Takes()
	n.onOneNode = p.dependsOnNode(s)
	switch {
	case lost != 0:
		n.reason, n.from = Lost, lost
	case excused != 0 && n.spare <= 0:
		n.reason, n.from = Lost, excused
	case s.Code.IsZero() && len(s.Members) < p.width(s.Copies, s.Disk):
		n.reason = Widen
	case draining != 0:
		n.reason, n.from = Drain, draining
	case misplaced != 0:
		n.reason, n.from = Class, misplaced
	default:
		n.from = p.apart(s)
		n.reason = Domain
		return n, n.from != 0
	}
	return n, true
}

// apart returns the member whose replacement most reduces a set's crowding, or 0 if none does. It
// caches the result.
func (p *planner) apart(s *Set) (from cluster.StoreID) {
	from, known := p.crowded[s.shape()]
	if known {
		return from
	}
	members := p.members(s)
	best := p.crowding(s, members)
	code := cmp.Or(s.Code, copiesCode(len(members)))
	if best > 0 && best > sharingWeight*p.least(coding{code, s.Disk}) {
		bunched := p.bunched(s) // such a set has a need even if it must wait for space
		for _, m := range members {
			for _, c := range p.candidates(s, p.kept(s, m.ID)) {
				fuller := from != 0 && c.crowding == best && m.Fill > p.stores[from].Fill
				if (bunched || !c.Full) && (c.crowding < best || fuller) {
					best, from = c.crowding, m.ID
				}
			}
		}
	}
	p.crowded[s.shape()] = from
	return from
}

// members returns a set's members that are not lost.
func (p *planner) members(s *Set) (members []*disk) {
	for _, m := range s.Members {
		if st := p.stores[m]; st != nil && !st.Lost {
			members = append(members, st)
		}
	}
	return members
}

// unreachable returns the reason why the set's data cannot be read for a move, or "".
func (p *planner) unreachable(n *need) string {
	_, left := blank(n.set.Members, func(id cluster.StoreID) bool { return p.stores[id] != nil && p.stores[id].GivenUp })
	if left < n.set.Code.Takes() {
		return "" // no wait can help, so the move saves what other stores have, and strands the rest
	}
	switch from := p.stores[n.from]; {
	case n.set.Code.IsZero() && n.up+n.readable == 0:
		return "no member can be reached"
	case !n.set.Code.IsZero() && n.spare+n.readable < 0 && (n.reason == Lost || from == nil || !from.Up):
		return fmt.Sprintf("only %d members are reachable, and decoding needs %d", n.up+n.readable, n.set.Code.Takes())
	}
	return ""
}

// wait records that a set cannot be moved now. The set stays writable meanwhile, because it may
// be the only one whose members are all up, unless a member is lost, draining or misplaced.
func (p *planner) wait(n *need, why string) {
	p.plan.Waits = append(p.plan.Waits, Wait{n.set.ID, n.set.Code, n.reason, n.from, why})
	if why != "" && n.set.State == ReadOnly && n.reason != Lost && n.reason != Drain && !p.misplaced(n.set) {
		p.become(n.set, Writable)
	}
}

// Needed reports whether a running move is still necessary and its target still usable, given
// the set's current members.
func Needed(in *Input, m *Move) bool {
	i := slices.IndexFunc(in.Sets, func(s Set) bool { return s.ID == m.Set.ID })
	if i < 0 || !slices.Equal(in.Sets[i].Members, m.Set.Members) {
		return true // the move is finishing
	}
	find := func(id cluster.StoreID) *Store {
		if i := slices.IndexFunc(in.Stores, func(s Store) bool { return s.ID == id }); i >= 0 {
			return &in.Stores[i]
		}
		return nil
	}
	to := find(m.To)
	if to == nil || !to.takes() || !to.Up || !suits(m.Set.Disk, to) {
		return false
	}
	otherIsLost := slices.ContainsFunc(m.Set.Members, func(id cluster.StoreID) bool {
		s := find(id)
		return id != m.From && (s == nil || s.Lost)
	})
	if m.Rank() == otherRank && otherIsLost {
		return false // the repair of the set comes first
	}
	from := find(m.From)
	switch m.Reason {
	case Lost:
		if from == nil || from.Lost {
			return true
		}
		// A store that is opening counts as lost until a new leader has heard from its node.
		up := slices.DeleteFunc(slices.Clone(m.Set.Members), func(id cluster.StoreID) bool {
			s := find(id)
			return s == nil || !s.Up
		})
		return from.Excused && len(up) <= m.Set.Code.Takes()
	case Drain:
		return from != nil && (from.Draining || from.Lost)
	case Class:
		return from != nil && (from.Lost || !suits(m.Set.Disk, from))
	}
	return true
}
