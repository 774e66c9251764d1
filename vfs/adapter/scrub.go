package adapter

import (
	"slices"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm/volume"
	"github.com/hawserfs/hawser/datastore/placement"
	"github.com/hawserfs/hawser/datastore/scrub"
)

// Want returns the copy or shard of a blob that a store should hold, or false if it should
// hold none. stored is the blob's id in the stores.
func Want(view volume.View, g cluster.GroupID, id cluster.StoreID, stored cluster.BlobID) (scrub.Want, bool) {
	blob, ok := view.StoredBlob(stored)
	if !ok {
		return scrub.Want{}, false
	}
	set, ok := view.ReplicaSet(blob.Set)
	i := slices.Index(set.Members, id)
	if !ok || i < 0 {
		return scrub.Want{}, false
	}
	w := scrub.Want{
		Key: cluster.BlobKey{Group: g, Blob: stored}, Set: set.ID, Epoch: set.Epoch, Len: blob.Len, CRC: blob.CRC, Members: set.Members,
	}
	switch blob.Kind {
	case volume.Copies:
	case volume.Coded:
		w.Coded, w.Key.Shard, w.Len, w.CRC = true, uint8(i+1), set.Code.ShardLen(blob.Len), 0
	default:
		return scrub.Want{}, false // a kind from a newer release
	}
	return w, true
}

// WantKey implements scrub.Map.Want. A key without a shard number matches any shard.
func WantKey(view volume.View, id cluster.StoreID, key cluster.BlobKey) (scrub.Want, bool) {
	w, ok := Want(view, key.Group, id, key.Blob)
	return w, ok && (w.Key == key || key.Shard == 0)
}

// Wanted implements scrub.Map.Wanted. n must be positive.
func Wanted(view volume.View, g cluster.GroupID, id cluster.StoreID, after cluster.BlobKey, n int) (wants []scrub.Want) {
	var blobs []cluster.BlobID
	for _, set := range view.ReplicaSets() {
		if !slices.Contains(set.Members, id) {
			continue
		}
		some := 0
		// Include the blob of after, because the store may have a later shard of it.
		view.SetBlobs(set.ID, max(after.Blob, 1)-1, func(b cluster.BlobID) bool {
			blobs = append(blobs, b)
			some++
			return some <= n
		})
	}
	slices.Sort(blobs)
	for _, b := range slices.Compact(blobs) {
		if w, ok := Want(view, g, id, b); ok && scrub.Compare(w.Key, after) > 0 {
			if wants = append(wants, w); len(wants) == n {
				break
			}
		}
	}
	return wants
}

// ShardSource returns the location and checksum of the blob from which shard w can be
// rebuilt. ok is false if the blob has been moved or freed.
func ShardSource(view volume.View, w scrub.Want) (c placement.Coded, crc uint32, ok bool) {
	b, ok := view.StoredBlob(w.Key.Blob)
	set, found := view.ReplicaSet(w.Set)
	if i := int(w.Key.Shard) - 1; !ok || !found || b.Set != w.Set || i < 0 || i >= set.Code.Shards() {
		return c, 0, false
	}
	return placement.Coded{Blob: w.Key.Blob, Code: set.Code, Members: set.Members, Len: b.Len}, b.CRC, true
}

// FileBlobs returns the distinct blobs that a file's extents refer to, sorted by id.
func FileBlobs(view volume.View, ino cluster.Ino) (ids []cluster.BlobID) {
	view.Extents(ino, 0, ^uint64(0), func(e *volume.Extent) bool {
		if e.Blob != 0 {
			ids = append(ids, e.Blob)
		}
		return true
	})
	slices.Sort(ids)
	return slices.Compact(ids)
}
