package placement

import (
	"cmp"
	"slices"
	"sync"

	"github.com/hawserfs/hawser/cluster"
)

const (
	// cycleLen is the number of stripes after which the replica sets of a file without a
	// stripe unit repeat. It does not depend on the cluster, so a file's placement stays
	// periodic when nodes are added and members are replaced.
	cycleLen = 60
	// maxCycles bounds the cached cycles.
	maxCycles = 4096
)

// A cycle is a sequence of replica sets that uses the stores evenly, also over short runs.
type cycle [cycleLen]*SetInfo

// fill assigns one of sets to each empty position: the set whose stores were used least.
func (c *cycle) fill(sets []*SetInfo) {
	storeUses, setUses := map[cluster.StoreID]int{}, map[cluster.ReplicaSetID]int{}
	load := func(s *SetInfo) (n int) {
		for _, id := range s.Members {
			n += storeUses[id]
		}
		return n
	}
	for i := range c {
		if c[i] == nil {
			c[i] = slices.MinFunc(sets, func(a, b *SetInfo) int {
				return cmp.Or(cmp.Compare(load(a), load(b)), cmp.Compare(setUses[a.ID], setUses[b.ID]), cmp.Compare(a.ID, b.ID))
			})
		}
		setUses[c[i].ID]++
		for _, id := range c[i].Members {
			storeUses[id]++
		}
	}
}

// A cyclePair has the cycle that all nodes compute alike, and this node's variant of it.
// The variant replaces the sets without a local member, which would cost a write one more
// hop. A client that follows the shared cycle therefore keeps its file on that cycle.
type cyclePair struct{ shared, local cycle }

// A cycleKey identifies a cyclePair. The results of a Map are immutable, so their address
// identifies them.
type cycleKey struct {
	sets  *SetInfo
	count int
	disk  cluster.DiskClass
	share uint32
	local bool // the result of favorsLocal
}

type cycleCache struct {
	mu    sync.Mutex
	pairs map[cycleKey]*cyclePair
}

// cyclesOf returns the cycles of the file o.Cycle.Of, or nil if no set is writable. If there
// are more sets than fit in a cycle, each file uses a share of them.
func (p *Placement) cyclesOf(g cluster.GroupID, o Options) *cyclePair {
	all := p.setsOnAnyDisk(g, o)
	suitable := func(s SetInfo) bool { return s.Disk == o.Disk && s.Places > 0 }
	first := slices.IndexFunc(all, suitable)
	if first < 0 {
		return nil
	}
	shares := (all[first].Places + cycleLen - 1) / cycleLen
	key := cycleKey{&all[0], len(all), o.Disk, uint32(Stripe{Of: o.Cycle.Of}.slot() / cycleLen % uint64(shares)), p.favorsLocal(&all[first])}
	p.cycles.mu.Lock()
	defer p.cycles.mu.Unlock()
	if c := p.cycles.pairs[key]; c != nil {
		return c
	}
	hasLocal := func(s *SetInfo) bool { return slices.ContainsFunc(s.Members, p.cfg.Client.Local) }
	var share, local []*SetInfo
	for i := range all {
		s := &all[i]
		if suitable(*s) && s.Place%shares == key.share {
			share = append(share, s)
		}
		if key.local && suitable(*s) && hasLocal(s) {
			local = append(local, s)
		}
	}
	if len(share) == 0 {
		return nil
	}
	c := new(cyclePair)
	c.shared.fill(share)
	for i, s := range c.shared {
		if len(local) == 0 || hasLocal(s) {
			c.local[i] = s
		}
	}
	c.local.fill(local)
	if p.cycles.pairs == nil || len(p.cycles.pairs) >= maxCycles {
		p.cycles.pairs = map[cycleKey]*cyclePair{}
	}
	p.cycles.pairs[key] = c
	return c
}

// preferred returns the set that o.Near or else o.Cycle asks for, if it is among sets, has
// the full size, is healthy and has not been tried. The cycle's set must not be ahead either.
func (p *Placement) preferred(g cluster.GroupID, o Options, sets []SetInfo, tried []cluster.ReplicaSetID) (SetInfo, bool) {
	if o.Cycle == (Stripe{}) {
		return SetInfo{}, false
	}
	c := p.cyclesOf(g, o)
	if c == nil {
		return SetInfo{}, false
	}
	for _, id := range []cluster.ReplicaSetID{o.Near, c.local[o.Cycle.slot()%cycleLen].ID} {
		i := slices.IndexFunc(sets, func(s SetInfo) bool { return s.ID == id })
		if i < 0 || sets[i].Places == 0 || slices.Contains(tried, id) {
			continue
		}
		if r, ok := p.rank(&sets[i], o.Upkeep); ok && !r.suspect() && (id == o.Near || !r.ahead()) {
			return sets[i], true
		}
	}
	return SetInfo{}, false
}

// spreadStart returns the set for a blob that prefers a set of its file's cycle. Each file enters the cycle
// at a random place, so the first stripes of a burst of files would load the links unevenly, and the busiest
// link would set the pace. A blob of a first stripe therefore takes the set with the fewest bytes in flight
// from this node, among those that are no worse otherwise. Later stripes stay on the cycle, which is even.
func (w *put) spreadStart(preferred SetInfo, sets []SetInfo) SetInfo {
	p := w.p
	if w.opts.Cycle.Unit > 0 || preferred.ID == w.opts.Near {
		return preferred
	}
	worst, _ := p.rank(&preferred, w.opts.Upkeep)
	best, least := &preferred, p.bytesInFlight(&preferred)
	first := w.opts.Cycle.slot() // ties must not favor the same sets for all files
	for i := range uint64(len(sets)) {
		s := &sets[(first+i)%uint64(len(sets))]
		if s.Places == 0 || slices.Contains(w.tried, s.ID) {
			continue
		}
		busy := p.bytesInFlight(s)
		if busy >= least {
			continue
		}
		if r, usable := p.rank(s, w.opts.Upkeep); usable && r <= worst {
			best, least = s, busy
		}
	}
	return *best
}

// bytesInFlight returns the bytes that this node is putting to the members of a set.
func (p *Placement) bytesInFlight(s *SetInfo) (n int64) {
	for _, id := range s.Members {
		n += p.stores.get(id).busy.Load()
	}
	return n
}

// A Pattern says where the stripes of a file go if each is written on a node that is to
// store it: stripe i goes to Members[(First+i) % len(Members)].
type Pattern struct {
	Members [][]cluster.StoreID // read-only; an entry is nil if its set is not writable
	First   int
}

// Pattern returns the pattern of the file that o.Stripe or o.Cycle names. It is empty if no
// set is writable.
func (p *Placement) Pattern(g cluster.GroupID, o Options) Pattern {
	var members [][]cluster.StoreID
	file := o.Cycle.Of
	if o.Striped {
		file = o.Stripe.Of
		for _, s := range p.setsFor(g, o) {
			if s.Places == 0 {
				continue
			}
			if members == nil {
				members = make([][]cluster.StoreID, s.Places)
			}
			members[s.Place] = s.Members
		}
	} else if c := p.cyclesOf(g, o); c != nil {
		for _, s := range c.shared {
			members = append(members, s.Members)
		}
	}
	if members == nil {
		return Pattern{}
	}
	return Pattern{Members: members, First: int(Stripe{Of: file}.slot() % uint64(len(members)))}
}
