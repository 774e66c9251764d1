// Package replication reports whether volumes have the copies that their classes
// ask for, and whether writes would continue without some stores. It asks
// placement and the repair planner, so its answers follow their rules.
package replication

import (
	"fmt"
	"slices"

	"github.com/dustin/go-humanize"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm/registry"
	"github.com/hawserfs/hawser/cluster/fsm/volume"
	"github.com/hawserfs/hawser/cluster/member"
	"github.com/hawserfs/hawser/datastore/placement"
	"github.com/hawserfs/hawser/datastore/repair"
	"github.com/hawserfs/hawser/internal/problem"
)

// A Volume is a volume and the stores of its cluster, as this node sees them.
type Volume struct {
	*member.Volume
	Stores    []member.StoreView
	Placement *placement.Placement
	Repair    *repair.Runner // nil until repair has started
	// Returning reports whether garbage will make room for the writes with a policy.
	Returning func(cluster.VolumeID, cluster.Replication) bool
	// DeletionsPaused means that no trash of the cluster yields to writers.
	DeletionsPaused bool
}

// Problems describes under-replicated data, degraded writes and blocked moves.
// Unless writes lack space, it asks no other node and reads no per-file state.
func (v Volume) Problems() (list problem.List) {
	add := func(kind problem.Kind, format string, args ...any) {
		list.Add(kind, v.Name(), "volume %s: %s", v.Name(), fmt.Sprintf(format, args...))
	}
	if n := len(v.narrowSets()); n > 0 {
		add(problem.UnderReplicated, "data in %s is under-replicated: see `hawser repair status`", sets(n))
	}
	if weak, more := v.weakBlobs(); len(weak) > 0 {
		add(problem.UnderReplicated, "%s of data is under-replicated until it is rewritten for the class of its files: see `hawser jobs`", size(weak, more))
	} else if v.live() && v.View().Raising() {
		add(problem.UnderReplicated, "moved files are under-replicated until they are rewritten for the class of their directory: see `hawser jobs`")
	}
	if v.live() {
		v.checkLosses(add)
		for _, e := range exposures(v.Stores, v.View().SetGroups(), func(id cluster.ReplicaSetID) uint64 { return v.View().SetSize(id).Bytes }) {
			add(problem.DependsOnNode, "%v: see `hawser repair status`", e)
		}
		v.checkWrites(add)
	}
	if v.Repair == nil {
		return list
	}
	for waits := v.Repair.Blocked(); len(waits) > 0; {
		first, before := waits[0], len(waits)
		waits = slices.DeleteFunc(waits, func(w repair.Wait) bool { return w.Reason == first.Reason && w.From == first.From })
		add(problem.RepairBlocked, "%s is blocked for %s: %s", job(first), sets(before-len(waits)), first.Why)
	}
	return list
}

// checkLosses reports the data that has no good copy.
func (v Volume) checkLosses(add func(kind problem.Kind, format string, args ...any)) {
	const advice = "`hawser check --lost` lists the files"
	var lost, undecided uint64
	for _, t := range v.View().StrandedTallies() {
		if t.Lost {
			lost += t.Bytes
		} else {
			undecided += t.Bytes
		}
	}
	if lost > 0 {
		add(problem.DataLost, "%s of data has no intact copy: %s", humanize.IBytes(lost), advice)
	} else if v.hasGivenUpData() {
		add(problem.DataLost, "some data was only on disks that are removed: %s", advice)
	}
	if undecided > 0 {
		add(problem.DataUnavailable, "%s of data could not be repaired yet, and may need a disk that is down: %s", humanize.IBytes(undecided), advice)
	}
}

// hasGivenUpData reports whether a replica set with data cannot be read without disks that are given up.
func (v Volume) hasGivenUpData() bool {
	gone := map[cluster.StoreID]bool{}
	for _, s := range v.Stores {
		if s.GivenUp && !s.Readable {
			gone[s.ID] = true
		}
	}
	return len(gone) > 0 && slices.ContainsFunc(v.View().SetGroups(), func(s volume.SetGroup) bool {
		left := slices.DeleteFunc(slices.Clone(s.Members), func(id cluster.StoreID) bool { return gone[id] })
		return len(left) < s.Code.Takes() && s.Used
	})
}

// checkWrites reports the policies whose writes wait, fail or get too few copies, by the rules
// of the write path.
func (v Volume) checkWrites(add func(kind problem.Kind, format string, args ...any)) {
	root, stored := v.Class().Replication(), v.storedPolicies()
	outage := slices.ContainsFunc(v.Stores, func(s member.StoreView) bool { return !s.Up && !s.Removed })
	var seen []cluster.Replication
	for _, r := range slices.Concat([]cluster.Replication{root}, stored, v.View().Minimums()) {
		// Stored data does not show min_copies, so the root may account for it.
		if slices.Contains(seen, r) || len(seen) > 0 && r == (cluster.Replication{Copies: root.Copies, Disk: root.Disk}) {
			continue
		}
		seen = append(seen, r)
		// Other classes may no longer be in use, so only an outage makes them a problem.
		blocked := func(reason string) {
			if r == root {
				add(problem.WritesBlocked, "writes with %s are blocked: %s", Describe(r), reason)
			} else if outage {
				add(problem.ClassBlocked, "any writes with %s are blocked: %s", Describe(r), reason)
			}
		}
		switch n, fits := v.width(r, noStore), v.fits(r, noStore); {
		case n == 0:
			blocked("too few disks are available" + v.wayOut(r))
		case !fits && v.Placement.AwaitsStores(v.Info.ID, placement.Replicas(r), v.down(noStore)):
			blocked("every replica set with free space has a disk that is down")
		case !fits || v.Placement.NoSpace(v.Info.ID, r.Copies, r.Disk):
			switch {
			case r != root && !slices.Contains(stored, r):
				blocked("every available replica set for them has a full disk")
			case v.Returning(v.Info.ID, r):
				add(problem.SpaceReturning, "writes with %s wait: space is returning from deleted data", Describe(r))
			case v.DeletionsPaused:
				add(problem.NoSpace, "writes with %s fail: every replica set for them has a full disk, "+
					"and the trash of automatic deletions is not freed until you run `hawser deletions resume`", Describe(r))
			default:
				add(problem.NoSpace, "writes with %s fail: every replica set for them has a full disk", Describe(r))
			}
		case r == root && n < v.target(r.Copies, r.Disk):
			add(problem.UnderReplicated, "new data gets only %d of %d copies: disks are down, draining or joining", n, r.Copies)
		}
	}
}

// wayOut names the commands with which a policy's writes go on although stores stay lost.
// It is empty if no store is lost, or none works.
func (v Volume) wayOut(r cluster.Replication) string {
	working := count(v.Stores, r.Disk, func(s member.StoreView) bool { return s.Up && !s.Draining })
	if working == 0 || Expected(v.Stores, r.Disk) == Usable(v.Stores, r.Disk) {
		return ""
	}
	dir := "DIR"
	if r == v.Class().Replication() {
		dir = "/" + v.Name()
	}
	advice := fmt.Sprintf(": bring the others back, or accept fewer copies with `hawser class set %s min_copies=%d --convert`", dir, working)
	if r.MinCopies == 0 {
		advice += ", or with `hawser disk remove DISK` for each disk that is gone"
	}
	return advice
}

// storedPolicies returns the policies of the replicated data that the volume has.
func (v Volume) storedPolicies() (list []cluster.Replication) {
	for _, s := range v.View().SetGroups() {
		if r := (cluster.Replication{Copies: s.Copies, Disk: s.Disk}); s.Code.IsZero() && !slices.Contains(list, r) && s.Used {
			list = append(list, r)
		}
	}
	return list
}

// UnderReplicated counts the replica sets that hold data with too few members, or data that
// a file of a stronger class uses.
func (v Volume) UnderReplicated() int {
	ids := v.narrowSets()
	weak, _ := v.weakBlobs()
	for _, b := range weak {
		ids = append(ids, b.Set)
	}
	slices.Sort(ids)
	return len(slices.Compact(ids))
}

// narrowSets returns the replica sets that hold data and have too few members.
func (v Volume) narrowSets() (ids []cluster.ReplicaSetID) {
	for _, s := range v.View().SetGroups() {
		if len(s.Members) < v.target(s.Copies, s.Disk) && s.Used {
			ids = append(ids, s.IDs...)
		}
	}
	return ids
}

// weakBlobs returns the first blobs that have less redundancy than a class of their files
// requires, and whether there may be more. Nothing rewrites the data of a deleted volume.
func (v Volume) weakBlobs() (weak []volume.WeakBlob, more bool) {
	const limit = 1024
	if !v.live() {
		return nil, false
	}
	weak, next := v.View().WeakBlobs(0, limit)
	return weak, next != 0
}

func size(blobs []volume.WeakBlob, more bool) string {
	var bytes uint64
	for _, b := range blobs {
		bytes += uint64(b.Len)
	}
	if more {
		return "at least " + humanize.IBytes(bytes)
	}
	return humanize.IBytes(bytes)
}

// target returns the copies that data should have. A cluster with fewer stores
// than copies, such as a single node, is healthy with a copy on each.
func (v Volume) target(copies uint8, disk cluster.DiskClass) int {
	return min(int(copies), count(v.Stores, disk, func(s member.StoreView) bool { return !s.Removed }))
}

func (v Volume) live() bool { return v.Record().State == registry.VolumeLive }

func job(w repair.Wait) string {
	switch w.Reason {
	case repair.Widen:
		return "re-replication"
	case repair.Lost, repair.Drain:
		return fmt.Sprintf("%v of disk %d", w.Reason, w.From)
	default:
		return fmt.Sprintf("moving data off disk %d (%v)", w.From, w.Reason)
	}
}

func sets(n int) string {
	if n == 1 {
		return "1 replica set"
	}
	return fmt.Sprintf("%d replica sets", n)
}

// Describe formats a policy as the settings of a class.
func Describe(r cluster.Replication) string {
	s := fmt.Sprintf("copies=%d", r.Copies)
	if r.MinCopies != 0 {
		s += fmt.Sprintf(" min_copies=%d", r.MinCopies)
	}
	if r.Disk != cluster.AnyDisk {
		s += fmt.Sprintf(" disk=%v", r.Disk)
	}
	return s
}
