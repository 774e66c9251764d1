package placement

import (
	"cmp"
	"maps"
	"slices"

	"github.com/hawserfs/hawser/cluster"
)

// NoSpace reports whether a put of so many copies on disks of a class would be
// ENOSPC, as far as is known. It is quick where there is space.
func (p *Placement) NoSpace(g cluster.GroupID, copies uint8, disk cluster.DiskClass) bool {
	sets := onDisk(p.cfg.Map.Sets(g, copies), disk)
	for i := range sets {
		if s := &sets[i]; !s.reduced() && !slices.ContainsFunc(s.Members, func(id cluster.StoreID) bool { return p.full(id, false) }) {
			return false // there is room, whether it can be reached now or not
		}
	}
	if _, ok := p.choose(sets, nil, false); ok {
		return false
	}
	return p.why(sets, disk, false) == cluster.ENOSPC
}

// A Disk is a store, as far as the room on it goes.
type Disk struct {
	Node  cluster.NodeID
	Rack  string // may be empty
	Bytes uint64
	Class cluster.DiskClass
}

// Fit returns how many bytes of files fit on disks in a class: the disk, node or
// rack with the least room can decide, since the copies of a blob, or its shards,
// are on different ones, and on such of the class's own where it has one. It is the one place that knows what a class costs.
func Fit(disks []Disk, class cluster.Class) uint64 {
	if class.Disk != cluster.AnyDisk {
		disks = slices.DeleteFunc(slices.Clone(disks), func(d Disk) bool { return !class.Disk.Suits(d.Class) })
	}
	if k := uint64(class.Code.K); !class.Code.IsZero() && len(disks) >= class.Code.Shards() {
		return k * deepest(domains(disks, class.Code.Shards()), class.Code.Shards())
	}
	width := min(max(1, int(class.Copies)), len(disks))
	return deepest(domains(disks, width), width)
}

// domains returns the room of each failure domain, at the highest level that has
// n of them.
func domains(disks []Disk, n int) []uint64 {
	racks, nodes := map[string]uint64{}, map[cluster.NodeID]uint64{}
	single := make([]uint64, len(disks))
	named := true
	for i, d := range disks {
		racks[d.Rack] += d.Bytes
		nodes[d.Node] += d.Bytes
		single[i] = d.Bytes
		named = named && d.Rack != ""
	}
	switch {
	case named && len(racks) >= n:
		return slices.Collect(maps.Values(racks))
	case len(nodes) >= n:
		return slices.Collect(maps.Values(nodes))
	}
	return single
}

// deepest returns the most bytes that can be put into each of width different
// domains, whichever they are each time: the greatest t with
// sum(min(room, t)) >= width*t.
func deepest(rooms []uint64, width int) uint64 {
	if width == 0 || len(rooms) < width {
		return 0
	}
	slices.SortFunc(rooms, func(a, b uint64) int { return cmp.Compare(b, a) })
	rest := uint64(0)
	for _, r := range rooms {
		rest += r
	}
	// The i largest take part in everything; the others share the rest of the width.
	for i := range width - 1 {
		t := rest / uint64(width-i)
		if rooms[i] <= t {
			return t
		}
		rest -= rooms[i]
	}
	return rest
}
