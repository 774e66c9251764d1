// Package adapter presents volume metadata and blob stores to the background jobs of
// the datastore. The server, the simulator, the model checker and the power-cut tests
// share it, so it uses no clock, goroutine or randomness.
package adapter

import (
	"context"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm/volume"
	"github.com/hawserfs/hawser/datastore/blob"
	"github.com/hawserfs/hawser/datastore/collect"
	"github.com/hawserfs/hawser/datastore/segment"
)

// CollectView implements the queries of collect.Volume on the view that it returns.
type CollectView func() volume.View

// Sets returns all replica sets, also those that are not writable.
func (v CollectView) Sets() []collect.Set { return collectSets(v().ReplicaSets()...) }

// SetsWithGarbage implements collect.Volume.
func (v CollectView) SetsWithGarbage() []collect.Set { return collectSets(v().SetsWithGarbage()...) }

// DistinctSets implements collect.Volume.
func (v CollectView) DistinctSets() (sets []collect.Set) {
	for _, g := range v().SetGroups() {
		sets = append(sets, collectSets(g.ReplicaSet)...)
	}
	return sets
}

// SetChanges implements collect.Volume.
func (v CollectView) SetChanges() uint64 { return v().SetChanges() }

func collectSets(records ...volume.ReplicaSet) (sets []collect.Set) {
	for _, s := range records {
		sets = append(sets, collect.Set{ID: s.ID, Epoch: s.Epoch, Members: s.Members, Code: s.Code})
	}
	return sets
}

// Garbage implements collect.Volume.
func (v CollectView) Garbage(set cluster.ReplicaSetID, from cluster.BlobID, n int) (freed []collect.Freed) {
	v().Garbage(set, from, func(g volume.Garbage) bool {
		freed = append(freed, collect.Freed{Blob: g.Blob, Index: g.Index})
		return len(freed) < n
	})
	return freed
}

// Deletable implements collect.Volume.
func (v CollectView) Deletable(b cluster.BlobID) bool { return v().Deletable(b) }

// Home implements collect.Volume.
func (v CollectView) Home(b cluster.BlobID) (h collect.Home, ok bool) {
	record, set, ok := v().Home(b)
	if !ok || record.Kind != volume.Copies && record.Kind != volume.Coded {
		return h, false // a remote blob, or a kind from a newer release
	}
	if record.Stranded {
		return h, false // any copy may be the best that is left
	}
	return collect.Home{
		Members: set.Members, Code: set.Code, Len: record.Len, CRC: record.CRC, Settled: set.State == volume.Writable,
		Set: set.ID, Epoch: set.Epoch,
	}, ok
}

// Blobs implements collect.Moves.
func (v CollectView) Blobs(set cluster.ReplicaSetID, after cluster.BlobID, n int) (blobs []cluster.BlobID) {
	v().SetBlobs(set, after, func(id cluster.BlobID) bool {
		blobs = append(blobs, id)
		return len(blobs) < n
	})
	return blobs
}

// Unsettled implements collect.Moves.
func (v CollectView) Unsettled() (ids []cluster.ReplicaSetID) {
	for _, g := range v().SetGroups() {
		if g.State == volume.ReadOnly {
			ids = append(ids, g.IDs...)
		}
	}
	return ids
}

// Blobs implements the requests of collect.Stores with a blob client.
type Blobs struct {
	Client *blob.Client
	// Locate returns the address of a store's node and whether the store is up.
	Locate func(cluster.StoreID) (addr string, up bool)
}

// List implements collect.Stores.
func (p Blobs) List(ctx context.Context, id cluster.StoreID, g cluster.GroupID, after cluster.BlobKey, n int) ([]collect.Copy, error) {
	addr, _ := p.Locate(id)
	infos, err := p.Client.List(ctx, addr, id, g, after, n)
	copies := make([]collect.Copy, len(infos))
	for i, x := range infos {
		copies[i] = collect.Copy{Key: x.Key, Set: x.Meta.Set, Epoch: x.Meta.Epoch, Len: x.Len, CRC: x.CRC}
	}
	return copies, err
}

// Has implements collect.Stores.
func (p Blobs) Has(ctx context.Context, id cluster.StoreID, key cluster.BlobKey, length, crc uint32) bool {
	addr, _ := p.Locate(id)
	info, err := p.Client.Stat(ctx, addr, id, key)
	return err == nil && info.Len == length && (info.CRC == crc || key.Shard > 0)
}

// Intact implements collect.Inspector.
func (p Blobs) Intact(ctx context.Context, id cluster.StoreID, key cluster.BlobKey, length, crc uint32) bool {
	addr, _ := p.Locate(id)
	info, err := p.Client.Verify(ctx, addr, id, key)
	return err == nil && info.Len == length && (info.CRC == crc || key.Shard > 0)
}

// DeleteMoved implements collect.Stores.
func (p Blobs) DeleteMoved(ctx context.Context, id cluster.StoreID, g cluster.GroupID, copies []collect.Copy) error {
	addr, _ := p.Locate(id)
	infos := make([]segment.Info, len(copies))
	for i, x := range copies {
		infos[i] = segment.Info{Key: x.Key, Meta: segment.Meta{Set: x.Set, Epoch: x.Epoch}, Len: x.Len, CRC: x.CRC}
	}
	_, err := p.Client.DeleteMoved(ctx, addr, id, g, infos)
	return err
}

// Delete implements collect.Stores.
func (p Blobs) Delete(ctx context.Context, id cluster.StoreID, g cluster.GroupID, keys []cluster.BlobKey) error {
	addr, _ := p.Locate(id)
	return p.Client.Delete(ctx, addr, id, g, keys)
}
