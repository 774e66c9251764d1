package lifecycle

import (
	"cmp"
	"slices"

	"github.com/dchest/siphash"
)

// maxCopies is the number of values in cursor.Copies.
//
// With up to that many copied units, each value is the copyID of one. Beyond that, the units
// are divided into maxCopies groups, and a value is the sum of the IDs of a group's copied
// units, from the one that changed first up to the first that has no copy. New units thus
// leave the sum recognizable, and any other change makes only one group check the bucket.
const maxCopies = 2048

func (u *unit) copyID() uint64 { return siphash.Hash(u.ref.Digest, 0, []byte(u.Name)) }

// copyGroups divides the units that are not skipped or deleted, each group oldest first.
func copyGroups(units []*unit) map[uint64][]*unit {
	groups := map[uint64][]*unit{}
	for _, u := range units {
		if key := u.copyID() % maxCopies; !u.Skip && !u.deleted {
			groups[key] = append(groups[key], u)
		}
	}
	for _, group := range groups {
		slices.SortFunc(group, func(a, b *unit) int {
			return cmp.Or(cmp.Compare(a.changed, b.changed), cmp.Compare(a.copyID(), b.copyID()))
		})
	}
	return groups
}

// planCopies decides which units may still need a copy.
func (p *pass) planCopies(units []*unit) {
	if p.CopyRemote == 0 {
		return
	}
	known := map[uint64]bool{}
	for _, value := range p.Copies {
		known[value] = true
	}
	for _, group := range copyGroups(units) {
		sum, copied := uint64(0), 0
		for i, u := range group {
			if sum += u.copyID(); known[sum] {
				copied = i + 1
			}
		}
		for _, u := range group[:copied] {
			u.copied = true
		}
	}
	for _, u := range units {
		u.copied = u.copied || known[u.copyID()]
		u.Copy = !u.Skip && !u.copied
	}
}

// rememberCopies stores in the cursor which units have a copy.
func (p *pass) rememberCopies(units []*unit) {
	p.Copies = nil
	for _, u := range units {
		if u.copied && !u.deleted {
			p.Copies = append(p.Copies, u.copyID())
		}
	}
	if len(p.Copies) > maxCopies {
		p.Copies = nil
		for _, group := range copyGroups(units) {
			var sum uint64
			for i := 0; i < len(group) && group[i].copied; i++ {
				sum += group[i].copyID()
			}
			p.Copies = append(p.Copies, sum)
		}
	}
	slices.Sort(p.Copies)
}
