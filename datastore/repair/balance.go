package repair

import (
	"cmp"
	"context"
	"math"
	"slices"

	"github.com/hawserfs/hawser/cluster"
)

// Balancing moves sets from fuller to emptier disks of one class, while two of those differ by more than even.
// It needs no stored state and no coordination between volumes, because all look at the disks' total fill. Each move
// narrows the gap between its two disks, so the moving ends.

// BeginSpread is the difference in fill, as a fraction of capacity, above which balancing begins.
const BeginSpread = 0.05

const (
	// even is the difference in fill, as a fraction of capacity, that balancing tolerates.
	even = 0.03
	// minShare is the fraction of a disk that a set must fill to be worth a move. Small volumes
	// would otherwise spread over ever more disks of a large cluster.
	minShare = 1e-5
	// maxBalanceMoves is how far a plan looks ahead.
	maxBalanceMoves = 1000
)

// A balancer narrows the gap between the fullest and the emptiest stores of one disk class.
type balancer struct {
	*planner
	holdings    map[cluster.StoreID]*holding
	order       []*holding // the emptiest first
	mean        float64    // of their levels
	piles       map[shape]*pile
	completions completions
}

// A holding is a store with the volume's sets on it.
type holding struct {
	*disk
	level float64 // its fill without the surplus, as a fraction; if that is unknown, the volume's part
	room  uint64  // bytes that the store may receive
	piles []*pile
	stuck bool // nothing can move away from it
}

func (h *holding) share(bytes uint64) float64 { return float64(bytes) / float64(h.Capacity) }

// A pile is the sets of one shape that may move.
type pile struct {
	shape shape
	sets  []*Set
	bytes uint64
}

// A shift is a move that the balancer considers.
type shift struct {
	pile     *pile
	set      *Set
	from, to *holding
}

// balance returns the moves that even the stores out. It skips sets that have other needs.
func (p *planner) balance(needs []need) (moves []need) {
	if slices.ContainsFunc(p.in.Stores, func(s Store) bool { return !s.Up && !s.Lost }) {
		return nil // the store will return with its data, or else be repaired
	}
	for class := range cluster.DiskClass(cluster.DiskClasses) {
		disks := filter(p.disks, func(d *disk) bool { return d.Disk == class && d.Capacity > 0 })
		if len(disks) < 2 {
			continue
		}
		b := newBalancer(p, disks, slices.Concat(needs, moves))
		if p.in.Balanced && b.onlyForcedGaps() {
			continue
		}
		for range maxBalanceMoves {
			x, ok := b.next()
			if !ok {
				break
			}
			// Other moves may make one needless that does not cross the mean.
			crosses := x.from.level > b.mean && x.to.level < b.mean
			if !crosses && len(moves)+len(p.in.Busy) > 0 {
				break
			}
			b.apply(x)
			width := len(x.set.Members)
			moves = append(moves, need{
				set: x.set, reason: Balance, from: x.from.ID, to: x.to.ID, up: width, spare: width - x.set.Code.Takes(), turn: len(moves),
			})
		}
	}
	p.plan.Balanced = len(moves) == 0 && (p.in.Balanced || len(p.in.Busy) == 0)
	return moves
}

// onlyForcedGaps reports whether some stores differ by over BeginSpread, and no set may move between any such two.
// Unequal racks or nodes force those gaps for good, so Input.Balance stays set. The writes of clients would then
// keep causing moves across smaller gaps, which they do not among equal racks.
func (b *balancer) onlyForcedGaps() (found bool) {
	for _, from := range slices.Backward(b.order) {
		for _, to := range b.order {
			if from.level-to.level <= BeginSpread {
				break
			}
			if slices.ContainsFunc(from.piles, func(p *pile) bool { return b.largestMovable(p, from, to) != nil }) {
				return false
			}
			found = true
		}
	}
	return found
}

func newBalancer(p *planner, disks []disk, needs []need) *balancer {
	b := &balancer{planner: p, holdings: map[cluster.StoreID]*holding{}, piles: map[shape]*pile{}, completions: p.completions()}
	for i := range disks {
		d := &disks[i]
		h := &holding{disk: d, room: math.MaxUint64}
		if d.Measured {
			h.room = minus(d.Space.Free, d.floor(spacePolicy[forBalance].disk))
			h.level = 1 - float64(int64(d.Space.Free)+d.Space.Surplus)/float64(d.Capacity)
		}
		b.holdings[d.ID] = h
		b.order = append(b.order, h)
	}
	fixed := map[cluster.ReplicaSetID][]cluster.StoreID{} // the sets that must not move, with their future members
	for i := range needs {
		fixed[needs[i].set.ID] = needs[i].set.Members
	}
	for i := range p.in.Busy {
		m := &p.in.Busy[i]
		fixed[m.Set.ID] = m.Members()
		if from := b.holdings[m.From]; from != nil && from.Measured {
			from.level -= from.share(m.Set.diskBytes())
		}
	}
	for i := range p.in.Sets {
		s := &p.in.Sets[i]
		if !s.Closed && s.State == Writable {
			b.completions.add(s.shape(), s.Members) // clients will write to it anyway
		}
		if !s.Used || s.State == Retired || s.Bytes == 0 {
			continue
		}
		members, isFixed := fixed[s.ID]
		if !isFixed {
			members = s.Members
		}
		for _, id := range members {
			if h := b.holdings[id]; h != nil && !h.Measured {
				h.level += h.share(s.Bytes)
			}
		}
		if !isFixed && s.State == Writable {
			b.addToPile(s)
		}
	}
	var taken, capacity float64
	for _, h := range b.order {
		taken += h.level * float64(h.Capacity)
		capacity += float64(h.Capacity)
	}
	b.mean = taken / capacity
	slices.SortStableFunc(b.order, byLevel)
	return b
}

// shareFileSystem reports whether two stores are known to be directories of one file system. A move between those
// would change the fill of neither.
func shareFileSystem(a, b *Store) bool { return a.FileSystem != 0 && a.FileSystem == b.FileSystem }

func byLevel(a, b *holding) int { return cmp.Compare(a.level, b.level) }

func (b *balancer) addToPile(s *Set) {
	p := b.piles[s.shape()]
	if p == nil {
		p = &pile{shape: s.shape()}
		b.piles[p.shape] = p
		for _, id := range s.Members {
			if h := b.holdings[id]; h != nil {
				h.piles = append(h.piles, p)
			}
		}
	}
	p.sets = append(p.sets, s)
	p.bytes += s.Bytes
}

// next returns a move away from the fullest store that has one.
func (b *balancer) next() (shift, bool) {
	if !uneven(b.order[len(b.order)-1], b.order[0]) {
		return shift{}, false
	}
	for _, from := range slices.Backward(b.order) {
		if from.stuck {
			continue
		}
		if x, ok := b.toExistingCombination(from); ok {
			return x, true
		}
		if x, ok := b.toEmptiest(from); ok {
			return x, true
		}
		from.stuck = true
	}
	return shift{}, false
}

// toExistingCombination finds a move that makes no new combination of disks.
func (b *balancer) toExistingCombination(from *holding) (best shift, ok bool) {
	for _, p := range from.piles {
		for _, id := range b.completions[p.shape.with(from.ID, 0)] {
			to := b.holdings[id]
			if to == nil || ok && to.level >= best.to.level {
				continue
			}
			helps := to.level < b.mean && uneven(from, to)
			if !helps && !b.isRemnant(p, from, to) {
				continue
			}
			if s := b.largestMovable(p, from, to); s != nil {
				best, ok = shift{pile: p, set: s, from: from, to: to}, true
			}
		}
	}
	return best, ok
}

// isRemnant reports whether a pile is the lesser part of one that has gone to another store, and
// would narrow the gap by following. Its combination then disappears, which is worth a move even
// between stores that are even enough.
func (b *balancer) isRemnant(p *pile, from, to *holding) bool {
	gone := b.piles[p.shape.with(from.ID, to.ID)]
	if gone == nil || gone.bytes <= p.bytes || to.share(gone.bytes) < even/2 {
		return false
	}
	return !overshoots(p.bytes, from, to)
}

// toEmptiest finds a move to the emptiest store that can take one. It begins the pile whose size is
// nearest to what from must lose, because that pile may leave whole.
func (b *balancer) toEmptiest(from *holding) (best shift, ok bool) {
	misfit := func(p *pile) float64 { return math.Abs(from.level - b.mean - from.share(p.bytes)) }
	for _, to := range b.order {
		if ok || to.level >= from.level {
			break
		}
		if !uneven(from, to) {
			continue
		}
		for _, p := range from.piles {
			if ok && misfit(p) >= misfit(best.pile) {
				continue
			}
			if s := b.largestMovable(p, from, to); s != nil {
				best, ok = shift{pile: p, set: s, from: from, to: to}, true
			}
		}
	}
	return best, ok
}

// uneven reports whether from is too much fuller than to.
func uneven(from, to *holding) bool { return from.level-to.level > even }

// overshoots reports whether moving so many bytes would reverse the imbalance of two stores.
func overshoots(bytes uint64, from, to *holding) bool {
	return from.share(bytes)+to.share(bytes) >= 1.5*(from.level-to.level)
}

// largestMovable returns the largest set of a pile that may move between two stores, or nil.
func (b *balancer) largestMovable(p *pile, from, to *holding) (largest *Set) {
	// A slow store is emptier because clients avoid it. Sets that moved there would be slow too.
	unwanted := to.Full || to.Ahead || to.Slow
	if unwanted || !suits(p.shape.coding.disk, to.disk) || shareFileSystem(from.disk, to.disk) {
		return nil
	}
	for _, s := range p.sets {
		fits := s.diskBytes() <= to.room && !overshoots(s.Bytes, from, to)
		if fits && from.share(s.Bytes) >= minShare && (largest == nil || s.Bytes > largest.Bytes) {
			largest = s
		}
	}
	if largest == nil || !b.mayReplace(largest, from.disk, to.disk) {
		return nil
	}
	return largest
}

// mayReplace reports whether a set is spread at least as well with another disk in place of a member.
func (p *planner) mayReplace(s *Set, from, to *disk) bool {
	keep := p.kept(s, from.ID)
	_, _, same := sharesWith(keep, to)
	if s.has(to.ID) || !s.Code.IsZero() && same >= int(s.Code.M) {
		return false
	}
	return p.crowding(s, append(keep, to)) <= p.crowding(s, p.members(s))
}

// apply counts a move as made.
func (b *balancer) apply(x shift) {
	x.pile.sets = slices.DeleteFunc(x.pile.sets, func(s *Set) bool { return s == x.set })
	x.pile.bytes -= x.set.Bytes
	x.to.room -= x.set.diskBytes()
	b.raise(x.from, -x.from.share(x.set.diskBytes()))
	b.raise(x.to, x.to.share(x.set.diskBytes()))
	m := Move{Set: *x.set, From: x.from.ID, To: x.to.ID}
	b.completions.add(x.pile.shape.with(m.From, m.To), m.Members())
}

// raise changes a store's level, and keeps the order.
func (b *balancer) raise(h *holding, by float64) {
	at := slices.Index(b.order, h)
	b.order = slices.Delete(b.order, at, at+1)
	h.level += by
	at, _ = slices.BinarySearchFunc(b.order, h, byLevel)
	b.order = slices.Insert(b.order, at, h)
}

// makeHeirs plans the first sets of new disks in a volume that has closed sets, and reports whether
// there are any. Each is a set of one of the fullest disks, with the new disk in its place.
// Balancing then turns the old combination into the new one. Arbitrary first sets would add
// combinations with each disk that is replaced.
func (p *planner) makeHeirs(class cluster.DiskClass, disks []disk) bool {
	fresh := filter(disks, func(d *disk) bool { return p.used[d.ID] == 0 })
	if len(fresh) == 0 {
		return false
	}
	type estate struct {
		set   *Set
		donor *disk
	}
	var estates []estate
	available := map[shape]bool{}
	for i := range p.in.Sets {
		s := &p.in.Sets[i]
		written := s.Copies > 1 || slices.Contains(p.in.Codes, s.Code)
		if !s.Closed || !written || s.Disk != class || available[s.shape()] {
			continue
		}
		if _, needs := p.needOf(s); !needs {
			available[s.shape()] = true
			for _, m := range p.members(s) {
				estates = append(estates, estate{set: s, donor: m})
			}
		}
	}
	slices.SortStableFunc(estates, func(a, b estate) int { return cmp.Compare(b.donor.Fill, a.donor.Fill) })
	donors := map[cluster.StoreID]bool{}
	for i := range fresh {
		heir := &fresh[i]
		partners := map[cluster.StoreID]bool{} // distinct partners make its own repair fast
		count := 0
		for _, e := range estates {
			shares := slices.ContainsFunc(e.set.Members, func(id cluster.StoreID) bool { return partners[id] })
			if shares || donors[e.donor.ID] || !available[e.set.shape()] || !p.mayReplace(e.set, e.donor, heir) {
				continue
			}
			members := (&Move{Set: *e.set, From: e.donor.ID, To: heir.ID}).Members()
			p.make(Set{Members: members, Copies: e.set.Copies, Code: e.set.Code, Disk: class}, nil)
			available[e.set.shape()] = false
			donors[e.donor.ID] = true
			for _, id := range members {
				partners[id] = true
			}
			count++
			if count == setsPerStore {
				break
			}
		}
	}
	return len(donors) > 0
}

// Preview returns the first moves that would balance the stores now, after those that are more urgent.
func (r *Runner) Preview(ctx context.Context) (moves []Move) {
	stores, ok := r.cfg.Look()
	if !ok {
		return nil
	}
	in := r.input(ctx, stores)
	in.Busy, in.Pause = nil, nil
	r.weigh(&in)
	p := newPlanner(&in)
	p.unlimited = true
	needs := p.look()
	p.move(needs[:min(len(needs), maxBalanceMoves)])
	return p.plan.Moves
}
