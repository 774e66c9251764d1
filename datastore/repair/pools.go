package repair

import (
	"slices"

	"github.com/hawserfs/hawser/cluster"
)

// The nodes of a pool often fail together, and the volumes of the other pools must stay readable
// then. So no pool should have more members of a set than the set can lose. This ranks below the
// spread over nodes and racks, and asks for nothing more: a small pool is not made to hold a copy
// of everything.

// poolSlack is the percentage by which a pool's share of the capacity may exceed the share of a
// set's members that it may have.
const poolSlack = 5

// A poolRule limits how many members of a set are in one pool. 0 means no limit.
type poolRule int

// excess returns the number of members beyond the limit.
func (limit poolRule) excess(members []*disk) (n int) {
	for i, d := range members {
		if limit.full(members[:i], d) {
			n++
		}
	}
	return n
}

// full reports whether members already include as many of d's pool as the rule allows.
func (limit poolRule) full(members []*disk, d *disk) bool {
	if limit == 0 {
		return false
	}
	n := 0
	for _, m := range members {
		if m.Pool == d.Pool {
			n++
		}
	}
	return n >= int(limit)
}

// poolRule returns the rule for sets like s, of which only Copies, Code and Disk count. There is
// no limit if a pool has so much of the capacity that the rule would leave part of it unusable.
func (p *planner) poolRule(s *Set) poolRule {
	width := int(s.Copies)
	if !s.Code.IsZero() {
		width = s.Code.Shards()
	}
	limit := width - s.Code.Takes()
	if largest := p.largestPool[s.Disk]; limit <= 0 || largest == 1 || 100*largest*float64(width) > float64((100+poolSlack)*limit) {
		return 0
	}
	return poolRule(limit)
}

// PoolLimit returns how many members of the sets that hold a class's data may be in one pool, or 0
// if there is no limit.
func PoolLimit(stores []Store, class cluster.Class) int {
	if !class.Disk.Valid() {
		return 0
	}
	p := newPlanner(&Input{Stores: stores})
	if !class.Code.IsZero() && len(p.pool(class.Disk)) >= class.Code.Shards() {
		return int(p.poolRule(&Set{Code: class.Code, Disk: class.Disk}))
	}
	return int(p.copiesRule(class.Copies, p.width(class.Copies, class.Disk), class.Disk))
}

// MaxPoolShare returns the percentage of the capacity that the largest pool may have, if sets like s
// are to be spread over the pools.
func MaxPoolShare(s *Set) int {
	width := max(int(s.Copies), s.Code.Shards())
	return (100 + poolSlack) * (width - s.Code.Takes()) / width
}

// VitalPools returns the pools without which the blobs of a set cannot be read. poolOf has the pool
// of each store.
func VitalPools(s *Set, poolOf map[cluster.StoreID]string) (pools []string) {
	members := map[string]int{}
	for _, id := range s.Members {
		pool, known := poolOf[id]
		if !known {
			continue
		}
		members[pool]++
		if members[pool] == len(s.Members)-s.Code.Takes()+1 {
			pools = append(pools, pool)
		}
	}
	return pools
}

// largestShare returns the largest fraction of the disks' capacity that one pool has.
func largestShare(disks []disk) float64 {
	if !slices.ContainsFunc(disks, func(d disk) bool { return d.Pool != disks[0].Pool }) {
		return 1
	}
	of := map[string]uint64{}
	var total, largest uint64
	for _, d := range disks {
		size := max(d.Capacity, 1)
		of[d.Pool] += size
		total, largest = total+size, max(largest, of[d.Pool])
	}
	return float64(largest) / float64(total)
}

// copiesRule returns the rule for a replicated set of a given width. A reduced set has none,
// because it must keep writes going while another pool is down.
func (p *planner) copiesRule(copies uint8, width int, disk cluster.DiskClass) poolRule {
	if width < int(copies) {
		return 0
	}
	return p.poolRule(&Set{Copies: copies, Disk: disk})
}

// crowding rates how much the members of a set share failure domains. Lower is better.
func (p *planner) crowding(s *Set, members []*disk) int {
	return sharing(members)*sharingWeight + p.poolRule(s).excess(members)
}

// sharingWeight exceeds the number of members of any set.
const sharingWeight = 256
