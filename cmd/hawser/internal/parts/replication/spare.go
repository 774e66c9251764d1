package replication

import (
	"cmp"
	"fmt"
	"maps"
	"slices"

	"github.com/dustin/go-humanize"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/member"
	"github.com/hawserfs/hawser/datastore/blob"
	"github.com/hawserfs/hawser/internal/problem"
)

// SpareProblems warns if the other disks have no space for the data of some disk or node.
func SpareProblems(volumes []Volume, marks blob.Marks) problem.List {
	if len(volumes) == 0 {
		return nil
	}
	stored := map[form]bool{}
	for _, v := range volumes {
		for _, s := range v.View().SetGroups() {
			f := form{copies: s.Copies, code: s.Code, disk: s.Disk}
			if s.Used {
				stored[f] = true
			}
		}
	}
	return spareProblems(volumes[0].Stores, slices.Collect(maps.Keys(stored)), marks)
}

// spareProblems judges each disk class that the stored data asks for. It reports nothing while a disk is
// lost, because the state of that repair says more.
func spareProblems(stores []member.StoreView, stored []form, marks blob.Marks) (list problem.List) {
	stores = slices.DeleteFunc(slices.Clone(stores), func(s member.StoreView) bool { return s.Removed })
	if slices.ContainsFunc(stores, func(s member.StoreView) bool { return s.Lost || s.Capacity == 0 }) {
		return nil
	}
	judgedAll := false
	for class := range cluster.DiskClass(cluster.DiskClasses) {
		p := spareRule{marks: marks}
		p.stores = slices.DeleteFunc(slices.Clone(stores), func(s member.StoreView) bool { return !class.Suits(s.Disk) })
		p.forms = slices.DeleteFunc(slices.Clone(stored), func(f form) bool { return f.disk != class || f.members() < 2 })
		all := len(p.stores) == len(stores)
		if len(p.forms) == 0 || all && judgedAll {
			continue
		}
		judgedAll = judgedAll || all
		others := "the other disks"
		if !all {
			others += " of class " + class.String()
		}
		for _, loss := range []shortfall{p.worstDisk(), p.worstNode()} {
			if loss.missing > 0 {
				list.Add(problem.NoSpareSpace, class.String(), "the loss of %s could not be repaired: %s of space is missing on %s",
					loss.of, humanize.IBytes(loss.missing), others)
			}
		}
	}
	return list
}

// A form is the part of a class that selects replica sets.
type form struct {
	copies uint8
	code   cluster.Code
	disk   cluster.DiskClass
}

// members returns on how many disks each blob is.
func (f form) members() int { return max(int(f.copies), f.code.Shards()) }

// nodes returns how many nodes the form needs to have its full redundancy.
func (f form) nodes() int {
	if f.code.IsZero() {
		return int(f.copies)
	}
	return (f.code.Shards() + int(f.code.M) - 1) / int(f.code.M)
}

// A spareRule compares the data on some disks with the space of the others. The disks do not report the forms of their
// data, so the rule takes all of it to need repair on the same class of disks, and any of those to be a possible target.
type spareRule struct {
	stores []member.StoreView // of one disk class
	forms  []form             // the redundant forms that are stored on them
	marks  blob.Marks
}

// A shortfall is the space that is missing to repair a loss.
type shortfall struct {
	of      string
	missing uint64 // bytes
}

// A holding is a disk or a node. Both amounts are in bytes.
type holding struct {
	disks      int
	used, room uint64
}

// worstDisk counts the space up to the repair watermark, which the repair of a failed disk may use.
func (p spareRule) worstDisk() shortfall {
	id, missing := worstLoss(p, func(s member.StoreView) cluster.StoreID { return s.ID }, form.members, true)
	return shortfall{of: fmt.Sprint("disk ", uint32(id)), missing: missing}
}

// worstNode counts only the space below the clients' watermark, because a node that is down may return.
func (p spareRule) worstNode() shortfall {
	id, missing := worstLoss(p, func(s member.StoreView) cluster.NodeID { return s.Node }, form.nodes, false)
	return shortfall{of: "node " + string(id), missing: missing}
}

// worstLoss groups the disks by key, and returns the group whose repair would lack the most bytes. needs says how many
// groups a form needs. A loss that leaves too few groups or disks does not count, because no space would help.
func worstLoss[K cmp.Ordered](p spareRule, key func(member.StoreView) K, needs func(form) int, upkeep bool) (worst K, missing uint64) {
	var room uint64
	groups := map[K]holding{}
	for _, s := range p.stores {
		free := s.Free - min(s.Free, p.marks.Kept(s.Capacity, upkeep))
		if s.Draining {
			free = 0
		}
		g := groups[key(s)]
		groups[key(s)] = holding{disks: g.disks + 1, used: g.used + s.Used, room: g.room + free}
		room += free
	}
	for _, id := range slices.Sorted(maps.Keys(groups)) {
		g := groups[id]
		tooFew := slices.ContainsFunc(p.forms, func(f form) bool { return len(groups) <= needs(f) || len(p.stores)-g.disks < f.members() })
		lack := g.used - min(g.used, room-g.room)
		if !tooFew && lack > missing {
			worst, missing = id, lack
		}
	}
	return worst, missing
}
