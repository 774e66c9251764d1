package sim

import (
	"bytes"
	"context"
	"errors"
	"slices"
	"time"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm/volume"
	"github.com/hawserfs/hawser/datastore/blob"
	"github.com/hawserfs/hawser/datastore/checksum"
	"github.com/hawserfs/hawser/datastore/erasure"
	"github.com/hawserfs/hawser/datastore/placement"
	"github.com/hawserfs/hawser/datastore/placement/placementtest"
	"github.com/hawserfs/hawser/datastore/repair"
	"github.com/hawserfs/hawser/datastore/segment"
)

// shards encodes a blob and returns its shards in order.
func (w *World) shards(code cluster.Code, data []byte) (shards [][]byte) {
	c, err := erasure.Encode(code, [][]byte{data}, checksum.Sums(nil).Append(data))
	if err != nil {
		w.failf("encoding: %v", err)
	}
	defer c.Release()
	for i := range c.Shards {
		shards = append(shards, slices.Concat(c.Shards[i].Data...))
	}
	return shards
}

// putShard handles a PUT request for a shard.
func (s *store) putShard(k cluster.BlobKey, meta segment.Meta, data []byte, reply func(error)) {
	s.w.rules.putShard(k, data)
	s.arrive(k, meta, data, reply)
}

// gathered holds the replies to a node's requests for a blob's shards, by shard number. They are
// fetched before datastore/placement is called, so that it never has to wait.
type gathered map[uint8]shardAnswer

type shardAnswer struct {
	p   []byte
	err error
}

// Local implements placement.Client.
func (gathered) Local(cluster.StoreID) bool { return false }

// Hosts implements placement.Client.
func (gathered) Hosts(cluster.StoreID) bool { return false }

// Put implements placement.Client.
func (gathered) Put(context.Context, string, cluster.StoreID, cluster.BlobKey, blob.PutOptions, checksum.Sums, [][]byte) (segment.Usage, error) {
	return segment.Usage{}, cluster.ENOTSUP
}

// Delete implements placement.Client.
func (gathered) Delete(context.Context, string, cluster.StoreID, cluster.GroupID, []cluster.BlobKey) error {
	return cluster.ENOTSUP
}

// Get implements placement.Client.
func (g gathered) Get(_ context.Context, _ string, _ cluster.StoreID, k cluster.BlobKey, off, n uint32) (*blob.Buf, error) {
	a, asked := g[k.Shard]
	switch {
	case !asked:
		return nil, cluster.EAGAIN
	case a.err != nil:
		return nil, a.err
	case int(off)+int(n) > len(a.p):
		return nil, cluster.EINVAL
	}
	return &blob.Buf{Bytes: a.p[off:][:n:n]}, nil
}

// GetInto implements placement.Client.
func (g gathered) GetInto(ctx context.Context, addr string, id cluster.StoreID, k cluster.BlobKey, off uint32, dst []byte) error {
	buf, err := g.Get(ctx, addr, id, k, off, uint32(len(dst)))
	if err == nil {
		copy(dst, buf.Bytes)
	}
	return err
}

// Sets implements placement.Map.
func (gathered) Sets(cluster.GroupID, uint8) []placement.SetInfo { return nil }

// CodedSets implements placement.Map.
func (gathered) CodedSets(cluster.GroupID, cluster.Code) []placement.SetInfo { return nil }

// Addr implements placement.Map.
func (gathered) Addr(cluster.StoreID) (string, bool) { return "", true }

// placement returns a Placement that reads and rebuilds from the gathered shards. It never
// waits, so its timeouts never expire.
func (g gathered) placement() *placement.Placement {
	return placementtest.New(placement.Config{Map: g, Client: g, Hedge: time.Hour, Timeout: time.Hour, Rand: func(int) int { return 0 }})
}

// gather requests shards from the members in random order, skipping member but, until it has
// enough.
func (n *node) gather(t *task, c *placement.Coded, but, enough int) (g gathered) {
	g = gathered{}
	have := 0
	for _, i := range n.w.rng.Perm(len(c.Members)) {
		if i == but || c.Members[i] == 0 {
			continue
		}
		a := n.shardOf(t, c, i)
		if g[uint8(i+1)] = a; a.err == nil {
			if have++; have == enough {
				break
			}
		}
	}
	return g
}

// shardOf asks a member for its shard.
func (n *node) shardOf(t *task, c *placement.Coded, i int) shardAnswer {
	s := n.w.store(c.Members[i])
	a, ok := call(t, n, s.n, time.Second, func(reply func(shardAnswer)) {
		if s.lost {
			reply(shardAnswer{err: cluster.EDISK})
			return
		}
		p, err := s.disk.get(keyAt(c.Code, c.Blob, i))
		reply(shardAnswer{p, err})
	})
	if !ok {
		return shardAnswer{err: cluster.EAGAIN}
	}
	return a
}

// fetchCoded reads an extent of a coded blob.
func (fe *frontEnd) fetchCoded(t *task, x found) ([]byte, error) {
	c := placement.Coded{Blob: x.stored, Len: x.size, Code: x.code, Members: x.members}
	g, dst := fe.n.gather(t, &c, -1, int(c.Code.K)), make([]byte, x.n)
	err := g.placement().Fill(context.Background(), theGroup, c, x.blobOff, dst)
	return dst, err
}

// rebuild reconstructs shard i+1 of a blob from the others. One of those may be corrupt despite
// its checksums.
func (n *node) rebuild(t *task, c placement.Coded, crc uint32, i int) ([]byte, error) {
	w := n.w
	dst := make([]byte, c.Code.ShardLen(c.Len))
	g := n.gather(t, &c, i, len(c.Members))
	if !w.calm && w.oneIn(2) {
		for _, j := range w.rng.Perm(len(c.Members)) {
			if a := g[uint8(j+1)]; a.p != nil {
				a.p = bytes.Clone(a.p)
				a.p[w.rng.IntN(len(a.p))] ^= 1
				g[uint8(j+1)] = a
				break
			}
		}
	}
	return dst, g.placement().Rebuild(context.Background(), theGroup, c, crc, i, dst)
}

// pullShard handles a PULL request for a shard as datastore/blob does.
func (s *store) pullShard(t *task, b repair.Blob, set repair.Set, shard uint8, from []cluster.StoreID, reply func(error)) {
	if s.lost {
		reply(cluster.EDISK)
		return
	}
	k, meta := keyAt(set.Code, b.ID, int(shard)-1), segment.Meta{Set: set.ID, Epoch: set.Epoch}
	if have, err := s.disk.get(k); err == nil && s.newEnough(k, meta) {
		s.putShard(k, meta, have, reply) // it may not be durable yet
		return
	}
	p, err := s.n.makeShard(t, placement.Coded{Blob: b.ID, Len: b.Len, Code: set.Code, Members: from}, b.CRC, int(shard)-1)
	if err != nil {
		reply(err)
		return
	}
	s.renew(k, meta, p, func(p []byte) { s.putShard(k, meta, p, reply) })
}

// makeShard fetches shard i+1 of a blob from its member, or rebuilds it from the others. It
// follows placement.Shard and the node's code around it.
func (n *node) makeShard(t *task, c placement.Coded, crc uint32, i int) ([]byte, error) {
	w := n.w
	if id := c.Members[i]; id != 0 && linked(n, w.store(id).n) && (w.calm || !w.oneIn(2)) { // otherwise the member times out
		if a := n.shardOf(t, &c, i); a.err == nil && len(a.p) == int(c.Code.ShardLen(c.Len)) {
			return a.p, nil
		}
	}
	p, err := n.rebuild(t, c, crc, i)
	if errors.Is(err, cluster.EIO) {
		err = cluster.ECORRUPT
	}
	if err == nil {
		w.count.rebuilt++
	}
	return p, err
}

// fromShards checks that each surviving shard of a coded blob is intact, and that they yield the
// extent's data.
func (w *World) fromShards(ino cluster.Ino, x found, want []byte) {
	g := gathered{}
	for i, m := range x.members {
		if w.store(m).lost {
			continue
		}
		k := keyAt(x.code, x.stored, i)
		p, err := w.store(m).disk.get(k)
		if err != nil {
			w.failf("inode %d: shard %d of blob %v on store %d: %v", ino, k.Shard, x.stored, m, err)
		}
		if !bytes.Equal(p, w.rules.shards[k]) {
			w.failf("inode %d: shard %d of blob %v on store %d has another content", ino, k.Shard, x.stored, m)
		}
		g[k.Shard] = shardAnswer{p: p}
	}
	c, dst := placement.Coded{Blob: x.stored, Len: x.size, Code: x.code, Members: x.members}, make([]byte, x.n)
	if err := g.placement().Fill(context.Background(), theGroup, c, x.blobOff, dst); err != nil {
		w.failf("inode %d: of blob %v there is left: %v", ino, x.stored, err)
	}
	if !bytes.Equal(dst, want[x.off:][:x.n]) {
		w.failf("inode %d: the shards of blob %v make up another content", ino, x.stored)
	}
}

// putShard checks that a shard, like a blob, always has the same content.
func (r *rules) putShard(k cluster.BlobKey, data []byte) {
	old, ok := r.shards[k]
	if ok && !bytes.Equal(old, data) {
		r.missf("shard %d of blob %v is put with two contents", k.Shard, k.Blob)
	}
	if !ok {
		r.shards[k] = data
	}
}

// sameShards checks that the data stored on a coded set is the blob's shards.
func (r *rules) sameShards(e *logEntry, id cluster.BlobID, n *volume.NewBlob, data []byte) {
	set := r.sets[n.Set]
	if set.Code.IsZero() {
		return
	}
	for i, p := range r.w.shards(set.Code, data) {
		if !bytes.Equal(p, r.shards[keyAt(set.Code, n.ID, i)]) {
			r.missf("entry %d: shard %d of blob %v has another content", e.Index, i+1, id)
		}
	}
}
