package replication

import (
	"cmp"
	"context"
	"fmt"
	"slices"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/member"
	"github.com/hawserfs/hawser/datastore/placement"
)

// A Selector picks stores.
type Selector func(member.StoreView) bool

// OnNode selects the stores of a node.
func OnNode(id cluster.NodeID) Selector { return func(s member.StoreView) bool { return s.Node == id } }

// Store selects one store.
func Store(id cluster.StoreID) Selector { return func(s member.StoreView) bool { return s.ID == id } }

// Running selects the stores that are up, or whose heartbeat is only overdue. A safety check must
// count those too, or one late heartbeat would make it approve their loss.
func Running(s member.StoreView) bool { return s.Up || s.Late }

func noStore(member.StoreView) bool { return false }

func count(stores []member.StoreView, disk cluster.DiskClass, selected Selector) (n int) {
	for _, s := range stores {
		if disk.Suits(s.Disk) && selected(s) {
			n++
		}
	}
	return n
}

// Usable counts the stores of a disk class that are neither lost nor draining.
func Usable(stores []member.StoreView, disk cluster.DiskClass) int {
	return count(stores, disk, func(s member.StoreView) bool { return !s.Lost && !s.Draining })
}

// Expected is Usable, but also counts the lost stores that nobody has removed.
func Expected(stores []member.StoreView, disk cluster.DiskClass) int {
	return count(stores, disk, func(s member.StoreView) bool { return !s.Removed && !s.Draining })
}

// width returns the copies that a write would get without some stores, whether
// or not the others have free space.
func (v Volume) width(r cluster.Replication, gone Selector) int {
	o := placement.Replicas(r)
	o.Upkeep = true
	return v.widthOf(o, gone)
}

// fits reports whether a client's write would find enough stores with free space without some stores.
func (v Volume) fits(r cluster.Replication, gone Selector) bool {
	return v.widthOf(placement.Replicas(r), gone) > 0
}

func (v Volume) widthOf(o placement.Options, gone Selector) int {
	return v.Placement.Width(v.Info.ID, o, v.down(gone))
}

// down returns a function that reports whether a store is down or gone.
func (v Volume) down(gone Selector) func(cluster.StoreID) bool {
	down := map[cluster.StoreID]bool{}
	for _, s := range v.Stores {
		down[s.ID] = !s.Up || gone(s)
	}
	return func(id cluster.StoreID) bool { return down[id] }
}

// An Effect is what would happen to the writes of a policy.
type Effect string

// The effects.
const (
	Continues    Effect = ""
	TooFewStores Effect = "would block: too few disks would remain for min_copies"
	OnlyFull     Effect = "would stop: every remaining replica set has a full disk"
)

// Describe returns a sentence about the effect on a policy of a volume.
func (e Effect) Describe(volume string, r cluster.Replication) string {
	return fmt.Sprintf("volume %s: writes with %s %s", volume, Describe(r), e)
}

// WritesWithout returns what the present replica sets would do to the writes of a policy while some stores are down.
func (v Volume) WritesWithout(r cluster.Replication, gone Selector) Effect {
	losesStores := count(v.Stores, r.Disk, func(s member.StoreView) bool { return Running(s) && gone(s) }) > 0
	switch width := v.width(r, gone); {
	case width == 0 && losesStores:
		return TooFewStores
	case width > 0 && v.fits(r, noStore) && !v.fits(r, gone):
		return OnlyFull
	}
	return Continues
}

// BlockedByRemoval describes the writes that would stay blocked after some running
// stores are drained or removed and the replica sets are rebuilt from the others.
func BlockedByRemoval(ctx context.Context, volumes []Volume, gone Selector) (reasons []string, err error) {
	for _, v := range volumes {
		blocked := slices.DeleteFunc(v.Policies(), func(r cluster.Replication) bool {
			lost := count(v.Stores, r.Disk, func(s member.StoreView) bool { return Running(s) && !s.Draining && gone(s) })
			staying := count(v.Stores, r.Disk, func(s member.StoreView) bool { return !s.Removed && !s.Draining && !gone(s) })
			need := cmp.Or(int(r.MinCopies), min(2, int(r.Copies), staying))
			return lost == 0 || Usable(v.Stores, r.Disk)-lost >= need
		})
		i, err := v.FirstInUse(ctx, blocked)
		if err != nil {
			return nil, err
		}
		if i >= 0 {
			reasons = append(reasons, TooFewStores.Describe(v.Name(), blocked[i]))
		}
	}
	return reasons, nil
}

// FirstInUse scans the inodes for a file or directory with one of some blocked policies. It returns
// the index of that policy, or -1 if no file has any of them.
func (v Volume) FirstInUse(ctx context.Context, blocked []cluster.Replication) (int, error) {
	if len(blocked) == 0 || !v.live() {
		return -1, nil
	}
	for a := range v.View().Inodes {
		if ctx.Err() != nil {
			return -1, fmt.Errorf("volume %s: searching for files with %s, whose writes would block: %w", v.Name(), Describe(blocked[0]), ctx.Err())
		}
		if i := slices.Index(blocked, a.Class.Replication()); i >= 0 && (a.Type == cluster.TypeDirectory || a.Type == cluster.TypeRegular) {
			return i, nil
		}
	}
	return -1, nil
}

// Policies returns every policy that a file of the volume can have.
func (v Volume) Policies() []cluster.Replication {
	list := v.View().Minimums()
	for _, disk := range append(v.View().Disks(), cluster.AnyDisk) {
		for _, copies := range []uint8{1, 2, 3} {
			list = append(list, cluster.Replication{Copies: copies, Disk: disk})
		}
	}
	return list
}
