package repair

import (
	"cmp"
	"maps"
	"slices"

	"github.com/hawserfs/hawser/cluster"
)

// A volume has about twelve open sets for each disk that it uses, so in a large cluster it uses only
// some of them: its footprint. Nothing records a footprint but the sets themselves. It never
// shrinks, and it only decides where new sets and new members go, so it makes no data move.
//
// Three rules make the cluster fill evenly and completely:
//
//   - A footprint grows with the volume's data, by the emptiest disks.
//   - Writers avoid the disks that are ahead of most others, and a footprint grows when it has too
//     few disks that are neither ahead nor full.
//   - When few sets are left without a full member, new ones are made of the disks that have room.

const (
	// smallCluster is the number of disks up to which every volume uses all of them.
	smallCluster = 128
	// firstDisks is the size of a new footprint, and the most that one plan adds to it.
	firstDisks = 64
	// minOpen is how many open disks a footprint needs.
	minOpen = 32
	// A footprint gains growthStep disks whenever three copies of the volume's new data would fill
	// the fraction dataShare of that many.
	growthStep, dataShare = 16, 0.05
	// aheadMargin is how many percentage points a disk may be fuller than the median.
	aheadMargin = 2
	// minRoomy is how many sets without a full member a volume needs for each number of copies.
	// They take the writes until the next plan.
	minRoomy = 16
	// roomyPerStore replaces setsPerStore for those sets.
	roomyPerStore = 2
)

// MarkAhead sets Ahead for the stores of a large cluster, from their Fill. It compares a store only
// with those of its disk class, and marks at most half of them.
func MarkAhead(stores []Store) {
	const fills = 1 << 8
	var counts [cluster.DiskClasses][fills]int
	var ofClass [cluster.DiskClasses]int
	total := 0
	for i := range stores {
		if s := &stores[i]; s.takes() && s.Disk.Valid() {
			counts[s.Disk][s.Fill]++
			ofClass[s.Disk]++
			total++
		}
	}
	var median [cluster.DiskClasses]int
	for c := range median {
		for n := counts[c][0]; 2*n < ofClass[c]; n += counts[c][median[c]] {
			median[c]++
		}
	}
	for i := range stores {
		s := &stores[i]
		s.Ahead = total > smallCluster && s.Disk.Valid() && int(s.Fill) > median[s.Disk]+aheadMargin
	}
}

// hasRoom reports whether the store accepts the writes of clients.
func (s *Store) hasRoom() bool { return !s.NoRoom && !s.Full }

// open reports whether writers use the store willingly. Being down is temporary, and does not count.
func (s *Store) open() bool { return s.hasRoom() && !s.Ahead }

// sortedDisks returns copies of disks in the order that breaks ties between them. In a large cluster,
// each seed has its own order, so that the volumes do not all choose the same disks.
func sortedDisks(disks []*disk, seed uint64) []disk {
	rank := func(d *disk) uint64 { return uint64(d.ID) }
	if len(disks) > smallCluster {
		rank = func(d *disk) uint64 { return mix(seed<<32 ^ uint64(d.ID)) }
	}
	slices.SortFunc(disks, func(a, b *disk) int { return cmp.Compare(rank(a), rank(b)) })
	sorted := make([]disk, len(disks))
	for i, d := range disks {
		sorted[i] = *d
	}
	return sorted
}

// mix is the splitmix64 mixer, which maps no two numbers to one.
func mix(h uint64) uint64 {
	h = (h ^ h>>30) * 0xbf58476d1ce4e5b9
	h = (h ^ h>>27) * 0x94d049bb133111eb
	return h ^ h>>31
}

// A footprint is the members of a volume's sets for one disk class.
type footprint struct {
	class cluster.DiskClass
	has   map[cluster.StoreID]bool
	// phase staggers the growth of volumes that fill at the same rate. Otherwise all would take the same emptiest disks.
	phase int
}

// large reports whether a class has so many disks that a volume uses only its footprint.
func (p *planner) large(class cluster.DiskClass) bool { return len(p.pool(class)) > smallCluster }

// footprint returns the footprint of the existing sets. It caches the result.
func (p *planner) footprint(class cluster.DiskClass) footprint {
	f := &p.footprints[class]
	if f.has == nil {
		*f = footprint{class, map[cluster.StoreID]bool{}, int(p.in.Seed % growthStep)}
		for i := range p.in.Sets {
			if s := &p.in.Sets[i]; s.Disk == class && s.State != Retired {
				for _, m := range s.Members {
					f.has[m] = true
				}
			}
		}
	}
	return *f
}

// shortfall returns how many disks to add now to the footprint of a volume of the given size.
func (f footprint) shortfall(stores []Store, bytes uint64) int {
	var inside, outside struct{ all, open int }
	var capacity float64
	for i := range stores {
		s := &stores[i]
		if !s.takes() || !suits(f.class, s) {
			continue
		}
		count := &outside
		if f.has[s.ID] {
			count = &inside
		}
		count.all++
		if s.open() {
			count.open++
		}
		capacity += float64(s.Capacity)
	}
	filled := min(1, maxCopies*float64(bytes)/dataShare/max(capacity, 1))
	needed := int(filled * float64(inside.all+outside.all))
	n := firstDisks + (needed+f.phase)/growthStep*growthStep - inside.all
	if inside.open < minOpen {
		n = max(n, min(firstDisks-inside.open, outside.open))
	}
	return max(0, min(n, firstDisks, outside.all))
}

// disksFor returns the disks of a class that should have sets: all of them in a small cluster, and
// otherwise the footprint with the disks that it must gain.
func (p *planner) disksFor(class cluster.DiskClass) []disk {
	pool := p.pool(class)
	if !p.large(class) {
		return pool
	}
	f := p.footprint(class)
	chosen := maps.Clone(f.has)
	if n := f.shortfall(pool, p.in.Bytes); n > 0 {
		outside := filter(pool, func(d *disk) bool { return !f.has[d.ID] })
		maps.Copy(chosen, sample(outside, n))
	}
	for copies := uint8(2); copies <= maxCopies; copies++ {
		complete(chosen, pool, copiesCode(int(copies)), p.poolRule(&Set{Copies: copies, Disk: class}))
	}
	for _, code := range p.in.Codes {
		complete(chosen, pool, code, p.poolRule(&Set{Code: code, Disk: class}))
	}
	return filter(pool, func(d *disk) bool { return chosen[d.ID] })
}

// sample chooses n of the disks. It prefers the emptiest, but takes no more than
// their share from each node, rack and pool, so that sets can be spread as over all disks.
func sample(disks []disk, n int) map[cluster.StoreID]bool {
	chosen := map[cluster.StoreID]bool{}
	type domain struct{ kind, name string }
	domainsOf := func(d *disk) []domain {
		return []domain{{"node", string(d.Node)}, {"rack", d.Rack}, {"pool", d.Pool}}
	}
	size, taken := map[domain]int{}, map[domain]int{}
	for i := range disks {
		for _, x := range domainsOf(&disks[i]) {
			size[x]++
		}
	}
	hasShare := func(x domain) bool { return taken[x]*len(disks) >= n*size[x] }
	type rated struct{ reluctance, index int }
	order := make([]rated, len(disks))
	for i := range disks {
		order[i] = rated{reluctance(&disks[i]), i}
	}
	slices.SortFunc(order, func(a, b rated) int { return cmp.Or(a.reluctance-b.reluctance, a.index-b.index) })
	for _, strict := range []bool{true, false} {
		for i := 0; i < len(disks) && len(chosen) < n; i++ {
			d := &disks[order[i].index]
			if chosen[d.ID] || strict && slices.ContainsFunc(domainsOf(d), hasShare) {
				continue
			}
			chosen[d.ID] = true
			for _, x := range domainsOf(d) {
				taken[x]++
			}
		}
	}
	return chosen
}

// reluctance rates a disk as an addition to a footprint. Lower is better.
func reluctance(d *disk) int {
	n := int(d.Fill)
	for i, bad := range []bool{!d.Up, d.Ahead, !d.hasRoom()} {
		if bad {
			n += 1 << (8 + i)
		}
	}
	return n
}

// complete adds to chosen what it lacks for one set that is spread as well as all disks allow. A
// sample can miss a small rack or pool.
func complete(chosen map[cluster.StoreID]bool, disks []disk, code cluster.Code, rule poolRule) {
	cost := func(_ []*disk, d *disk) int {
		if chosen[d.ID] {
			return 0
		}
		return 1 + reluctance(d)
	}
	for _, r := range slices.Compact([]poolRule{rule, 0}) {
		for _, d := range spreadWithin(r, disks, code, nil, cost) {
			chosen[d.ID] = true
		}
	}
}

// chooseWithRoom plans sets of disks that have room, if too few of the sets in there have none but
// such members. A footprint can have enough open disks, and yet a full one in each set.
func (p *planner) chooseWithRoom(class cluster.DiskClass, copies uint8, there []chosenSet) []chosenSet {
	enough := 1
	if p.large(class) || p.repairFillsDisks(class) {
		enough = minRoomy
	}
	full := func(id cluster.StoreID) bool { return !p.stores[id].hasRoom() }
	there = slices.DeleteFunc(slices.Clone(there), func(c chosenSet) bool { return slices.ContainsFunc(c.members, full) })
	if len(there) >= enough {
		return nil
	}
	roomy := filter(p.pool(class), (*disk).hasRoom)
	width := int(copies)
	rule := p.copiesRule(copies, width, class)
	chosen := sample(roomy, minOpen)
	complete(chosen, roomy, copiesCode(width), rule)
	roomy = slices.DeleteFunc(roomy, func(d disk) bool { return !chosen[d.ID] })
	return choose(roomy, p.level(class, width), width, copies, there, roomyPerStore, false, rule)
}

// repairFillsDisks reports whether a disk of a class is lost while others are full. Its repair can then fill several
// disks within one heartbeat, so clients need further sets before their last one has a full member.
func (p *planner) repairFillsDisks(class cluster.DiskClass) bool {
	lost := slices.ContainsFunc(p.in.Stores, func(s Store) bool { return s.Lost && !s.Removed && suits(class, &s) })
	return lost && slices.ContainsFunc(p.pool(class), func(d disk) bool { return d.Measured && d.NoRoom })
}

// drawback rates a disk as the new member of a set in a large cluster. Lower is better. Staying
// within the footprint keeps it small, and the footprints of all volumes share a repair.
func (p *planner) drawback(class cluster.DiskClass, d *disk) int {
	switch {
	case !p.large(class):
		return 0
	case !p.footprint(class).has[d.ID]:
		return 2
	case !d.open():
		return 1
	}
	return 0
}
