package adapter

import (
	"slices"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm/volume"
)

// A setKind is which blobs a replica set is for.
type setKind struct {
	copies uint8
	code   cluster.Code
	disk   cluster.DiskClass
}

func kindOf(r *volume.ReplicaSet) setKind { return setKind{r.Copies, r.Code, r.Disk} }

// A ring is the sets of one kind that stripe units go around, by number: those that
// can't be written to now, too, so that the places of the others stay what they are.
// Sets with fewer members than others have no place: they are for when a store is down.
type ring struct {
	members int // of each
	sets    []cluster.ReplicaSetID
}

// ringsOf returns the rings of all sets, which are in the order of their numbers.
func ringsOf(all []volume.ReplicaSet) map[setKind]ring {
	rings := map[setKind]ring{}
	for i := range all {
		if r := &all[i]; r.State == volume.Writable {
			x := rings[kindOf(r)]
			x.members = max(x.members, len(r.Members))
			rings[kindOf(r)] = x
		}
	}
	for i := range all {
		r := &all[i]
		if x := rings[kindOf(r)]; r.State != volume.Retired && len(r.Members) == x.members {
			x.sets = append(x.sets, r.ID)
			rings[kindOf(r)] = x
		}
	}
	return rings
}

// of returns the place of a set, and how many there are; 0, 0 if it has none.
func (x ring) of(id cluster.ReplicaSetID) (place, places uint32) {
	i, ok := slices.BinarySearch(x.sets, id)
	if !ok {
		return 0, 0
	}
	return uint32(i), uint32(len(x.sets))
}
