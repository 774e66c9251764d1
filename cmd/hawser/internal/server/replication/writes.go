package replication

import (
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

// Expected is Usable, but also counts the failed stores that may soon return.
func Expected(stores []member.StoreView, disk cluster.DiskClass) int {
	return count(stores, disk, func(s member.StoreView) bool { return (!s.Lost || s.Awaited) && !s.Draining })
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

// What would happen to the writes of a policy.
const (
	tooFewStores = "would block: too few disks would remain for min_copies"
	onlyFull     = "would stop: every remaining replica set has a full disk"
)

// BlockedByStop describes the writes that would block, or find no space,
// while some stores are down.
func BlockedByStop(ctx context.Context, volumes []Volume, gone Selector) ([]string, error) {
	reasons, err := blocked(ctx, volumes, tooFewStores, func(v Volume, r cluster.Replication) bool {
		return count(v.Stores, r.Disk, func(s member.StoreView) bool { return Running(s) && gone(s) }) > 0 && v.width(r, gone) == 0
	})
	if err != nil {
		return nil, err
	}
	failing, err := blocked(ctx, volumes, onlyFull, func(v Volume, r cluster.Replication) bool {
		return v.fits(r, noStore) && !v.fits(r, gone) && v.width(r, gone) > 0
	})
	return append(reasons, failing...), err
}

// BlockedByRemoval describes the writes that would stay blocked after some running
// stores are drained or removed and the replica sets are rebuilt from the others.
func BlockedByRemoval(ctx context.Context, volumes []Volume, gone Selector) ([]string, error) {
	return blocked(ctx, volumes, tooFewStores, func(v Volume, r cluster.Replication) bool {
		lost := count(v.Stores, r.Disk, func(s member.StoreView) bool { return Running(s) && !s.Draining && gone(s) })
		return lost > 0 && Usable(v.Stores, r.Disk)-lost < int(r.MinCopies)
	})
}

// blocked names, for each volume, one policy that is in use and would block. It
// scans the inodes only of volumes that may have such a policy.
func blocked(ctx context.Context, volumes []Volume, effect string, blocks func(Volume, cluster.Replication) bool) (reasons []string, err error) {
	for _, v := range volumes {
		bad := slices.DeleteFunc(v.policies(), func(r cluster.Replication) bool { return !blocks(v, r) })
		if len(bad) == 0 || !v.live() {
			continue
		}
		for a := range v.View().Inodes {
			if ctx.Err() != nil {
				return nil, fmt.Errorf("volume %s: searching for files with %s, whose writes would block: %w", v.Name(), describe(bad[0]), ctx.Err())
			}
			if r := a.Class.Replication(); slices.Contains(bad, r) && (a.Type == cluster.TypeDirectory || a.Type == cluster.TypeRegular) {
				reasons = append(reasons, fmt.Sprintf("volume %s: writes with %s %s", v.Name(), describe(r), effect))
				break
			}
		}
	}
	return reasons, nil
}

// policies returns every policy that a file of the volume can have.
func (v Volume) policies() []cluster.Replication {
	list := v.View().Minimums()
	for _, disk := range append(v.View().Disks(), cluster.AnyDisk) {
		for _, copies := range []uint8{1, 2, 3} {
			list = append(list, cluster.Replication{Copies: copies, Disk: disk})
		}
	}
	return list
}
