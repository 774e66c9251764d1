package adapter

import (
	"slices"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm/volume"
)

// A setKind identifies the kind of blobs that a replica set is for.
type setKind struct {
	copies uint8
	code   cluster.Code
	disk   cluster.DiskClass
}

func kindOf(r *volume.ReplicaSet) setKind { return setKind{r.Copies, r.Code, r.Disk} }

// A ring lists the sets of one kind that stripe units rotate over, by id. It includes sets that
// are not writable now, so that the others keep their positions. It excludes reduced sets, which
// are used only while a store is down.
type ring struct {
	members int // members in each set
	sets    []cluster.ReplicaSetID
	stores  map[cluster.StoreID]bool // the members of all sets
}

// ringsOf returns the ring of each kind. all must be sorted by id.
func ringsOf(all []volume.ReplicaSet) map[setKind]ring {
	rings := map[setKind]ring{}
	for i := range all {
		if r := &all[i]; r.State == volume.Writable {
			x := rings[kindOf(r)]
			x.members = max(x.members, len(r.Members))
			if x.stores == nil {
				x.stores = map[cluster.StoreID]bool{}
			}
			rings[kindOf(r)] = x
		}
	}
	for i := range all {
		r := &all[i]
		if x := rings[kindOf(r)]; r.State != volume.Retired && len(r.Members) == x.members {
			x.sets = append(x.sets, r.ID)
			for _, m := range r.Members {
				x.stores[m] = true
			}
			rings[kindOf(r)] = x
		}
	}
	return rings
}

// of returns a set's position and the ring's size, or zeros if the set is not in the ring.
func (x ring) of(id cluster.ReplicaSetID) (place, places uint32) {
	i, ok := slices.BinarySearch(x.sets, id)
	if !ok {
		return 0, 0
	}
	return uint32(i), uint32(len(x.sets))
}
