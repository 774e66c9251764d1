package volume

import (
	"cmp"
	"slices"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm"
)

// ReplicaSets returns all replica sets, by id. A large volume has tens of thousands, so frequent
// callers use OpenSets or SetGroups.
func (v View) ReplicaSets() []ReplicaSet {
	sets := append(v.readSets(prefixSet), v.readSets(prefixClosedSet)...)
	slices.SortFunc(sets, func(a, b ReplicaSet) int { return cmp.Compare(a.ID, b.ID) })
	return sets
}

func (v View) readSets(prefix byte) (sets []ReplicaSet) {
	v.Ascend([]byte{prefix}, []byte{prefix + 1}, func(_, val []byte) bool {
		set := mustDecodeSet(val)
		set.Closed = prefix == prefixClosedSet
		sets = append(sets, set)
		return true
	})
	return sets
}

// OpenSets returns the replica sets that are not closed, by id. Their number does not grow with the
// data on a disk. The caller must not modify the result.
func (v View) OpenSets() []ReplicaSet {
	return fsm.DeriveFrom(v.Reader, prefixSet, func() []ReplicaSet { return v.readSets(prefixSet) })
}

// A SetGroup stands for replica sets that are alike, and equal in their state and in Used.
type SetGroup struct {
	ReplicaSet                        // the first of them
	IDs        []cluster.ReplicaSetID // of all of them, in order
	Used       bool                   // they hold blobs
}

// closedSets returns the groups of closed sets. The result is kept until the record of a closed set is
// written. A closed set is created with blobs, is written again when it loses the last, and then stays empty.
func (v View) closedSets() []SetGroup {
	return fsm.DeriveFrom(v.Reader, prefixClosedSet, func() (groups []SetGroup) {
		type groupKey struct {
			record string
			used   bool
		}
		index := map[groupKey]int{}
		sets, sizes := v.readSets(prefixClosedSet), v.SetSizes()
		var record []byte
		for _, set := range sets {
			common := set
			common.ID, common.Epoch = 0, 0
			record = appendSet(record[:0], &common)
			key := groupKey{record: string(record), used: sizes[set.ID].Blobs > 0}
			i, ok := index[key]
			if !ok {
				i = len(groups)
				index[key] = i
				groups = append(groups, SetGroup{ReplicaSet: set, Used: key.used})
			}
			groups[i].IDs = append(groups[i].IDs, set.ID)
		}
		return groups
	})
}

// SetGroups returns all replica sets: each open set in a group of its own, and then the closed sets
// in as few groups as possible. The caller must not modify the slices within a group.
func (v View) SetGroups() []SetGroup {
	open := v.OpenSets()
	groups := make([]SetGroup, len(open))
	for i, set := range open {
		size := v.SetSize(set.ID)
		used := size.Blobs > 0
		if !size.Counted() {
			used = v.HasBlobs(set.ID)
		}
		groups[i] = SetGroup{ReplicaSet: set, IDs: []cluster.ReplicaSetID{set.ID}, Used: used}
	}
	// Blobs pass from open to closed sets, so this order misses none.
	return append(groups, v.closedSets()...)
}

// SetsOn returns the replica sets that a store is a member of: the closed sets by id, and then the open sets.
func (v View) SetsOn(store cluster.StoreID) (ids []cluster.ReplicaSetID) {
	for _, g := range v.closedSets() {
		if slices.Contains(g.Members, store) {
			ids = append(ids, g.IDs...)
		}
	}
	slices.Sort(ids)
	for _, set := range v.OpenSets() {
		if slices.Contains(set.Members, store) {
			ids = append(ids, set.ID)
		}
	}
	return ids
}

// SetsRevision returns the revision of the records of all replica sets, without their sizes.
func (v View) SetsRevision() fsm.Revision {
	return fsm.RevisionOf(v.Reader, string([]byte{prefixSet, prefixClosedSet}))
}

// OpenAlike returns the open sets that are like a closed set. If there are none, or the set is open, it
// returns the set itself.
func (v View) OpenAlike(id cluster.ReplicaSetID) (ids []cluster.ReplicaSetID) {
	if set, _ := v.ReplicaSet(id); set.Closed {
		for _, open := range v.OpenSets() {
			if open.Alike(&set) {
				ids = append(ids, open.ID)
			}
		}
	}
	if len(ids) == 0 {
		return []cluster.ReplicaSetID{id}
	}
	return ids
}

// SetsWithGarbage returns the replica sets whose delete queues are not empty, by id. It reads no other set.
func (v View) SetsWithGarbage() (sets []ReplicaSet) {
	for from := cluster.ReplicaSetID(1); from != 0; {
		var id cluster.ReplicaSetID
		v.Ascend(appendSetBlobKey(nil, prefixGarbage, from, 0), []byte{prefixGarbage + 1}, func(key, _ []byte) bool {
			id, _, _ = parseSetBlobKey(key)
			return false
		})
		if id == 0 {
			break
		}
		if set, ok := v.ReplicaSet(id); ok {
			sets = append(sets, set)
		}
		from = id + 1
	}
	return sets
}

// SetChanges returns a number that grows with each PutReplicaSet. Transfers do not change it.
func (v View) SetChanges() uint64 {
	n := closedChanges(v.Reader)
	for _, set := range v.OpenSets() {
		n += uint64(set.Epoch)
	}
	return n
}

// Home returns the blob that is stored under an id and its replica set, as they both were at one
// moment. Two separate reads could pair the blob with members that its former set has got since.
// ok is false if there is no such blob on a replica set.
func (v View) Home(stored cluster.BlobID) (b Blob, set ReplicaSet, ok bool) {
	revision := v.SetsRevision()
	for {
		earlierID, earlier := b.Set, set
		b, ok = v.StoredBlob(stored)
		if !ok || b.Set == 0 {
			return b, ReplicaSet{}, false
		}
		set, ok = v.ReplicaSet(b.Set)
		unchanged := b.Set == earlierID && set.Epoch == earlier.Epoch
		if unchanged || revision.Same(v.SetsRevision()) {
			return b, set, ok
		}
	}
}
