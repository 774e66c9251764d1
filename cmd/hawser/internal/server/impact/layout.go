package replication

import (
	"fmt"
	"slices"
	"strings"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm/registry"
	"github.com/hawserfs/hawser/cluster/member"
	"github.com/hawserfs/hawser/datastore/repair"
	"github.com/hawserfs/hawser/vfs/adapter"
)

// A form is the part of a class that selects replica sets.
type form struct {
	copies uint8
	code   cluster.Code
	disk   cluster.DiskClass
}

func formOf(s *repair.Set) form { return form{s.Copies, s.Code, s.Disk} }

// usedBy reports whether a class stores data in this form. Data is replicated until it is encoded.
func (f form) usedBy(c cluster.Class) bool {
	if f.code.IsZero() {
		return f.disk == c.Disk && f.copies == max(1, c.Copies)
	}
	return f.disk == c.Disk && f.code == c.Code
}

// An exposure lists, for each form of data, the other pools whose loss makes some of it unreadable.
type exposure map[form][]string

// add records the pools other than own that a set depends on, provided that inUse returns true.
// It skips reduced sets, whose data is reported as under-replicated.
func (e exposure) add(s *repair.Set, own string, poolOf map[cluster.StoreID]string, inUse func() bool) {
	f := formOf(s)
	for _, pool := range repair.VitalPools(s, poolOf) {
		title := registry.PoolTitle(pool)
		if pool != own && len(s.Members) >= int(s.Copies) && !slices.Contains(e[f], title) && inUse() {
			e[f] = append(e[f], title)
		}
	}
}

// describe returns a sentence about each form of data in some volumes.
func (e exposure) describe(volumes func(form) []string) (list []string) {
	for f, pools := range e {
		share := repair.MaxPoolShare(&repair.Set{Copies: f.copies, Code: f.code})
		spread := fmt.Sprintf("once no pool has over %d%% of the disk capacity, nodes or racks", share)
		name, reason := fmt.Sprintf("copies=%d", f.copies), "all copies of some of it: they are spread "+spread
		if !f.code.IsZero() {
			name = fmt.Sprintf("ec=%v", f.code)
			reason = fmt.Sprintf("more than %d of the %d shards of some of it: they are spread %s", f.code.M, f.code.Shards(), spread)
		} else if f.copies == 1 {
			reason = "the only copy of some of it"
		}
		if f.disk != cluster.AnyDisk {
			name += fmt.Sprintf(" disk=%v", f.disk)
		}
		slices.Sort(pools)
		list = append(list, fmt.Sprintf("data with %s in volume %s is unreadable whenever pool %s is down, because that pool holds %s",
			name, strings.Join(volumes(f), ", "), strings.Join(pools, " or "), reason))
	}
	slices.Sort(list)
	return list
}

func poolsOf(stores []repair.Store) map[cluster.StoreID]string {
	poolOf := make(map[cluster.StoreID]string, len(stores))
	for i := range stores {
		poolOf[stores[i].ID] = stores[i].Pool
	}
	return poolOf
}

// PoolAdvice says which other pools the data of some volumes depends on. It judges by their replica
// sets: those that hold data, and those that the class of a volume's root would write to.
func PoolAdvice(volumes []*member.Volume, stores []repair.Store) []string {
	all, poolOf := exposure{}, poolsOf(stores)
	names := map[form][]string{}
	for _, v := range volumes {
		record := v.Record()
		if record.State != registry.VolumeLive {
			continue
		}
		e, view, root := exposure{}, v.View(), v.Class()
		for _, g := range view.SetGroups() {
			s := adapter.RepairSet(g.ReplicaSet, g.Used)
			inUse := func() bool { return s.Used || s.State == repair.Writable && !s.Closed && formOf(&s).usedBy(root) }
			e.add(&s, record.Pool, poolOf, inUse)
		}
		for f := range e {
			all[f] = slices.Compact(slices.Sorted(slices.Values(slices.Concat(all[f], e[f]))))
			names[f] = append(names[f], v.Name())
		}
	}
	return all.describe(func(f form) []string { return slices.Sorted(slices.Values(names[f])) })
}

// ClassWarning is PoolAdvice for a class that is new to a volume, as one text. Its sets may not
// exist yet, so it judges by those that a plan would make if all stores were up and had room.
func ClassWarning(v *member.Volume, c cluster.Class, stores []repair.Store) string {
	in := repair.Input{Stores: slices.Clone(stores), Disks: []cluster.DiskClass{c.Disk}, Seed: uint64(v.Info.ID)}
	for i := range in.Stores {
		in.Stores[i].Up, in.Stores[i].Full = true, false
	}
	if !c.Code.IsZero() {
		in.Codes = []cluster.Code{c.Code}
	}
	e, own, poolOf := exposure{}, v.Record().Pool, poolsOf(stores)
	for _, s := range repair.NewPlan(&in).Put {
		e.add(&s, own, poolOf, func() bool { return formOf(&s).usedBy(c) })
	}
	return strings.Join(e.describe(func(form) []string { return []string{v.Name()} }), "; ")
}
