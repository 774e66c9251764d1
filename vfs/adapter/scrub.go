package adapter

import (
	"slices"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm"
	"github.com/hawserfs/hawser/cluster/fsm/volume"
	"github.com/hawserfs/hawser/datastore/placement"
	"github.com/hawserfs/hawser/datastore/scrub"
)

// Want returns the copy or shard of a blob that a store should hold, or false if it should
// hold none. stored is the blob's id in the stores.
func Want(view volume.View, g cluster.GroupID, id cluster.StoreID, stored cluster.BlobID) (scrub.Want, bool) {
	blob, set, ok := view.Home(stored)
	i := slices.Index(set.Members, id)
	former := view.BlobMembers(&blob, &set) // a later member was never given a stranded blob
	if !ok || i < 0 || i >= len(former) || former[i] != id {
		return scrub.Want{}, false
	}
	w := scrub.Want{
		Key: cluster.BlobKey{Group: g, Blob: stored}, Set: set.ID, Epoch: set.Epoch, Len: blob.Len, CRC: blob.CRC, Members: former,
		Stranded: blob.Stranded,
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

// WantKey answers scrub.Catalog.Lookup from a view. A key without a shard number matches any shard.
func WantKey(view volume.View, id cluster.StoreID, key cluster.BlobKey) (scrub.Want, bool) {
	w, ok := Want(view, key.Group, id, key.Blob)
	return w, ok && (w.Key == key || key.Shard == 0)
}

// Wanted answers scrub.Catalog.List from a view that does not change meanwhile. n must be positive.
func Wanted(view volume.View, g cluster.GroupID, id cluster.StoreID, after cluster.BlobKey, n int) (wants []scrub.Want) {
	return holdings{lists: view, records: view, sets: view.SetsOn(id)}.wanted(g, id, after, n)
}

// WantedNow is Wanted for a machine that is applying commands. It lists the sets' blobs in a snapshot,
// because it would otherwise miss a blob that passes to a set that it has already listed.
func WantedNow(m *fsm.Machine, g cluster.GroupID, id cluster.StoreID, after cluster.BlobKey, n int) ([]scrub.Want, error) {
	live := volume.View{Reader: m.Reader()}
	revision := live.SetsRevision()
	sets := live.SetsOn(id) // cached, unlike those of a snapshot
	snapshot := m.Snapshot()
	if snapshot == nil {
		return nil, cluster.EAGAIN.Errorf("the volume's replica has closed")
	}
	h := holdings{lists: volume.View{Reader: snapshot}, records: live, sets: sets}
	if !revision.Same(live.SetsRevision()) {
		h.sets = h.lists.SetsOn(id)
	}
	wants := h.wanted(g, id, after, n)
	return wants, snapshot.Close()
}

// holdings are the replica sets of one store.
type holdings struct {
	sets    []cluster.ReplicaSetID
	lists   volume.View // has the blobs of each set
	records volume.View // has the blobs' records, and may be newer
}

func (h holdings) wanted(g cluster.GroupID, id cluster.StoreID, after cluster.BlobKey, n int) (wants []scrub.Want) {
	// Include the blob of after, because the store may have a later shard of it.
	for from := max(after.Blob, 1) - 1; ; {
		blobs := h.lowest(from, n+1)
		for _, b := range blobs {
			if w, ok := Want(h.records, g, id, b); ok && scrub.Compare(w.Key, after) > 0 {
				wants = append(wants, w)
			}
			if len(wants) == n {
				return wants
			}
		}
		if len(blobs) <= n {
			return wants
		}
		from = blobs[n]
	}
}

// lowest returns the first n blobs above after. It leaves each set at the first blob that is too high.
func (h holdings) lowest(after cluster.BlobID, n int) (blobs []cluster.BlobID) {
	for _, set := range h.sets {
		had := len(blobs)
		h.lists.SetBlobs(set, after, func(b cluster.BlobID) bool {
			// The new blobs of this set displace the highest of the earlier ones.
			displaced := n - 1 - (len(blobs) - had)
			if displaced < 0 || displaced < had && b > blobs[displaced] {
				return false
			}
			blobs = append(blobs, b)
			return true
		})
		if len(blobs) > had {
			slices.Sort(blobs)
			blobs = blobs[:min(n, len(blobs))]
		}
	}
	return blobs
}

// ShardSource returns the location and checksum of the blob from which shard w can be
// rebuilt. ok is false if the blob has been moved or freed.
func ShardSource(view volume.View, w scrub.Want) (c placement.Coded, crc uint32, ok bool) {
	b, ok := view.StoredBlob(w.Key.Blob)
	set, found := view.ReplicaSet(w.Set)
	if i := int(w.Key.Shard) - 1; !ok || !found || b.Set != w.Set || i < 0 || i >= set.Code.Shards() {
		return c, 0, false
	}
	return placement.Coded{Blob: w.Key.Blob, Code: set.Code, Members: view.BlobMembers(&b, &set), Len: b.Len}, b.CRC, true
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
