package adapter

import (
	"context"
	"errors"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm/volume"
	"github.com/hawserfs/hawser/datastore/blob"
	"github.com/hawserfs/hawser/datastore/repair"
	"github.com/hawserfs/hawser/datastore/segment"
)

// RepairView implements the queries of repair.Volume on the view that it returns.
type RepairView func() volume.View

// Sets implements repair.Volume.
func (v RepairView) Sets() (sets []repair.Set) {
	view := v()
	sizes := view.SetSizes() // first, so that blobs which pass to a new set meanwhile are not missed
	for _, record := range view.ReplicaSets() {
		size, known := sizes[record.ID]
		if !known {
			size = view.SetSize(record.ID)
		}
		s := RepairSet(record, size.Blobs > 0)
		s.Blobs, s.Bytes, s.Counted = size.Blobs, size.Bytes, size.Counted()
		if !s.Counted {
			s.Used = view.HasBlobs(s.ID)
		}
		sets = append(sets, s)
	}
	return sets
}

// Samples implements repair.Config.Samples.
func (v RepairView) Samples() (sets []repair.Set) {
	for _, g := range v().SetGroups() {
		sets = append(sets, RepairSet(g.ReplicaSet, g.Used))
	}
	return sets
}

// Blobs implements repair.Volume.
func (v RepairView) Blobs(set cluster.ReplicaSetID, after cluster.BlobID, n int) (blobs []repair.Blob) {
	view := v()
	view.SetBlobs(set, after, func(id cluster.BlobID) bool {
		if b, ok := view.StoredBlob(id); ok {
			blobs = append(blobs, repair.Blob{ID: id, Len: b.Len, CRC: b.CRC})
		}
		return len(blobs) < n
	})
	return blobs
}

// RepairSet converts a metadata record for repair. used says whether the set has blobs.
func RepairSet(s volume.ReplicaSet, used bool) repair.Set {
	return repair.Set{
		ID: s.ID, Members: s.Members, Copies: s.Copies, Code: s.Code, Disk: s.Disk, Epoch: s.Epoch, State: repair.SetState(s.State), Used: used,
		Closed: s.Closed,
	}
}

// SetRecord converts a set that repair has planned to its metadata record.
func SetRecord(s repair.Set) volume.ReplicaSet {
	return volume.ReplicaSet{
		ID: s.ID, Members: s.Members, Copies: s.Copies, Code: s.Code, Disk: s.Disk, Epoch: s.Epoch, State: volume.SetState(s.State),
	}
}

// RepairStores implements repair.Stores for one volume.
type RepairStores struct {
	Blobs Blobs
	Group cluster.GroupID
	// Up reports whether a store's shards count as available.
	Up func(cluster.StoreID) bool
	// Readable reports whether a store that is not up may still answer reads.
	Readable func(cluster.StoreID) bool
}

// Reserve implements repair.Reserver.
func (p RepairStores) Reserve(ctx context.Context, m *repair.Move, bytes uint64) (granted bool, err error) {
	addr, _ := p.Blobs.Locate(m.To)
	r := blob.Reservation{Group: p.Group, Set: m.Set.ID, Bytes: bytes, Rank: uint8(m.Rank()), Upkeep: m.AboveMark, KeepFree: m.KeepFree}
	return p.Blobs.Client.Reserve(ctx, addr, m.To, r)
}

// Release implements repair.Reserver.
func (p RepairStores) Release(ctx context.Context, m *repair.Move) error {
	addr, _ := p.Blobs.Locate(m.To)
	return p.Blobs.Client.Release(ctx, addr, m.To, p.Group, m.Set.ID)
}

// List implements repair.Stores.
func (p RepairStores) List(ctx context.Context, id cluster.StoreID, after cluster.BlobKey, n int) ([]repair.Copy, error) {
	addr, _ := p.Blobs.Locate(id)
	after.Group = p.Group
	infos, err := p.Blobs.Client.List(ctx, addr, id, p.Group, after, n)
	copies := make([]repair.Copy, len(infos))
	for i, x := range infos {
		copies[i] = repair.Copy{
			ID: x.Key.Blob, Len: x.Len, CRC: x.CRC, Shard: x.Key.Shard, Set: x.Meta.Set, Epoch: x.Meta.Epoch,
		}
	}
	return copies, err
}

// Pull implements repair.Stores. It reads from a failed store only if no store that is up has the
// blob, and skips those that are down.
func (p RepairStores) Pull(ctx context.Context, to cluster.StoreID, b repair.Blob, set repair.Set, from []cluster.StoreID) (bool, error) {
	var working, failed []blob.Source
	for _, id := range from {
		switch addr, up := p.Blobs.Locate(id); {
		case up:
			working = append(working, blob.Source{Store: id, Addr: addr})
		case p.Readable(id):
			failed = append(failed, blob.Source{Store: id, Addr: addr})
		}
	}
	if len(working) == 0 {
		return p.pullFrom(ctx, to, b, set, failed)
	}
	copied, err := p.pullFrom(ctx, to, b, set, working)
	if err != nil && len(failed) > 0 {
		// The first error stands. A dead disk must not make a blob that is gone seem out of reach, which would end the move.
		if copied, err := p.pullFrom(ctx, to, b, set, failed); err == nil {
			return copied, nil
		}
	}
	return copied, err
}

// pullFrom makes a store fetch a blob from sources. The pull is urgent if one more failure would lose data.
func (p RepairStores) pullFrom(ctx context.Context, to cluster.StoreID, b repair.Blob, set repair.Set, sources []blob.Source) (bool, error) {
	if len(sources) == 0 {
		return false, cluster.EAGAIN.Errorf("no disk with a copy of blob %v is reachable", b.ID)
	}
	q := &blob.PullRequest{
		Key: cluster.BlobKey{Group: p.Group, Blob: b.ID}, Meta: segment.Meta{Set: set.ID, Epoch: set.Epoch}, Len: b.Len, CRC: b.CRC, Renew: true,
		Sources: sources[:min(len(sources), blob.MaxSources)], Urgent: set.Copies > 1 && len(sources) == 1,
	}
	addr, _ := p.Blobs.Locate(to)
	r, err := p.Blobs.Client.Pull(ctx, addr, to, q)
	if errors.Is(err, cluster.ECONFLICT) {
		// The store has other content under this id, from a history that a recovery has lost.
		// The blob's record decides, and the pull replaces it only with a verified copy.
		q.Verify = true
		r, err = p.Blobs.Client.Pull(ctx, addr, to, q)
	}
	return r.Copied, err
}

// PullShard implements repair.Stores. It is urgent like Pull.
func (p RepairStores) PullShard(ctx context.Context, to cluster.StoreID, b repair.Blob, set repair.Set, n uint8, from []cluster.StoreID) (bool, error) {
	there := 0
	for _, id := range from {
		if p.Up(id) {
			there++
		}
	}
	addr, _ := p.Blobs.Locate(to)
	q := &blob.ShardRequest{
		Key:  cluster.BlobKey{Group: p.Group, Blob: b.ID, Shard: n},
		Meta: segment.Meta{Set: set.ID, Epoch: set.Epoch}, Code: set.Code, Len: b.Len, CRC: b.CRC, From: from, Urgent: there <= int(set.Code.K),
	}
	r, err := p.Blobs.Client.PullShard(ctx, addr, to, q)
	if errors.Is(err, cluster.ECONFLICT) {
		if err = p.deleteForeignShard(ctx, addr, to, q); err == nil {
			r, err = p.Blobs.Client.PullShard(ctx, addr, to, q)
		}
	}
	return r.Copied, err
}

// deleteForeignShard deletes what a store has under the key of q, if its length proves that it
// belongs to another blob: one of the same id in a history that a recovery has lost.
func (p RepairStores) deleteForeignShard(ctx context.Context, addr string, id cluster.StoreID, q *blob.ShardRequest) error {
	info, err := p.Blobs.Client.Stat(ctx, addr, id, q.Key)
	if err == nil && info.Len != q.Code.ShardLen(q.Len) {
		_, err = p.Blobs.Client.DeleteMoved(ctx, addr, id, p.Group, []segment.Info{info})
	}
	if errors.Is(err, cluster.ENOBLOB) {
		return nil
	}
	return err
}
