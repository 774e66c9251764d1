package placement

import (
	"cmp"
	"maps"
	"slices"

	"github.com/hawserfs/hawser/cluster"
)

// NoSpace reports whether a put with the given copies and disk class is known to fail with
// ENOSPC. It is fast when there is space.
func (p *Placement) NoSpace(g cluster.GroupID, copies uint8, disk cluster.DiskClass) bool {
	sets := onDisk(p.cfg.Map.Sets(g, copies), disk)
	for i := range sets {
		if s := &sets[i]; !s.reduced() && p.hasSpace(s, false) {
			return false // there is space, even if it is unreachable now
		}
	}
	if _, ok := p.choose(sets, nil, false); ok {
		return false
	}
	return p.noSetReason(sets, disk, false) == cluster.ENOSPC
}

// FitsAfter reports whether the stores that freed selects would give a put a replica set, if they
// were not full.
func (p *Placement) FitsAfter(g cluster.GroupID, o Options, freed func(cluster.StoreID) bool) bool {
	sets := o.eligible(p.setsFor(g, o), p.cfg.Monitor)
	unusable := func(id cluster.StoreID) bool {
		staysFull := p.full(id, o.Upkeep) && !freed(id)
		return staysFull || !p.up(id)
	}
	return slices.ContainsFunc(sets, func(s SetInfo) bool {
		if slices.ContainsFunc(s.Members, unusable) || !slices.ContainsFunc(s.Members, freed) {
			return false
		}
		return !s.reduced() || p.mayReduce(sets, len(s.Members), o.Upkeep)
	})
}

// A Disk describes a store for capacity calculations.
type Disk struct {
	Node  cluster.NodeID
	Rack  string // may be empty
	Bytes uint64
	Class cluster.DiskClass
	Pool  string
}

// Fit returns how many bytes of files of a class fit on disks. A blob's copies or shards go to
// different failure domains of its disk class, so the smallest disk, node or rack can be the
// limit. This is the only calculation of a class's storage overhead.
func Fit(disks []Disk, class cluster.Class) uint64 {
	disks = ofClass(disks, class.Disk)
	width, data := layout(disks, class)
	fit := deepest(domains(disks, width), width)
	nodes := roomBy(disks, func(d Disk) string { return string(d.Node) })
	if spare := width - data; spare > 0 && spare*len(nodes) >= width {
		fit = min(fit, deepestWithin(nodes, width, spare)) // no node has more than the blob can lose
	}
	return uint64(data) * fit
}

// FitInPools is Fit for a class whose replica sets have at most limit members in one pool. A limit
// of 0 means none.
func FitInPools(disks []Disk, class cluster.Class, limit int) uint64 {
	fit := Fit(disks, class)
	if limit == 0 {
		return fit
	}
	disks = ofClass(disks, class.Disk)
	width, data := layout(disks, class)
	pools := roomBy(disks, func(d Disk) string { return d.Pool })
	return min(fit, uint64(data)*deepestWithin(pools, width, limit))
}

func ofClass(disks []Disk, class cluster.DiskClass) []Disk {
	if class == cluster.AnyDisk {
		return disks
	}
	return slices.DeleteFunc(slices.Clone(disks), func(d Disk) bool { return !class.Suits(d.Class) })
}

// layout returns on how many of the disks a blob is stored, and how many of those it takes to read it.
func layout(disks []Disk, class cluster.Class) (width, data int) {
	if !class.Code.IsZero() && len(disks) >= class.Code.Shards() {
		return class.Code.Shards(), int(class.Code.K)
	}
	return min(max(1, int(class.Copies)), len(disks)), 1
}

// roomBy returns the space in each of the domains that a function names.
func roomBy(disks []Disk, domain func(Disk) string) []uint64 {
	rooms := map[string]uint64{}
	for _, d := range disks {
		rooms[domain(d)] += d.Bytes
	}
	return slices.Collect(maps.Values(rooms))
}

// deepestWithin returns a bound on the bytes of each of width members, if a domain has at most limit of them.
func deepestWithin(rooms []uint64, width, limit int) uint64 {
	var rest uint64
	for _, room := range rooms {
		rest += room
	}
	// The domains with the most space take as many members as they may, and the others must hold the rest.
	slices.Sort(rooms)
	fit := rest
	for _, room := range slices.Backward(rooms) {
		width, rest = width-limit, rest-room
		if width <= 0 {
			break
		}
		fit = min(fit, rest/uint64(width))
	}
	return fit
}

// domains returns the space in each failure domain, at the highest level that has at least n
// domains.
func domains(disks []Disk, n int) []uint64 {
	racks := roomBy(disks, func(d Disk) string { return d.Rack })
	named := !slices.ContainsFunc(disks, func(d Disk) bool { return d.Rack == "" })
	if named && len(racks) >= n {
		return racks
	}
	if nodes := roomBy(disks, func(d Disk) string { return string(d.Node) }); len(nodes) >= n {
		return nodes
	}
	single := make([]uint64, len(disks))
	for i, d := range disks {
		single[i] = d.Bytes
	}
	return single
}

// deepest returns the most bytes that fit if each byte is stored in width different domains: the
// greatest t with sum(min(room, t)) >= width*t.
func deepest(rooms []uint64, width int) uint64 {
	if width == 0 || len(rooms) < width {
		return 0
	}
	slices.SortFunc(rooms, func(a, b uint64) int { return cmp.Compare(b, a) })
	rest := uint64(0)
	for _, r := range rooms {
		rest += r
	}
	// The i largest domains hold a copy of everything, and the others share the remaining
	// copies.
	for i := range width - 1 {
		t := rest / uint64(width-i)
		if rooms[i] <= t {
			return t
		}
		rest -= rooms[i]
	}
	return rest
}
