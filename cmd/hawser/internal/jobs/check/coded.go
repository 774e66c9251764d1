package check

import (
	"context"
	"fmt"
	"slices"

	"golang.org/x/sync/errgroup"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm/volume"
	"github.com/hawserfs/hawser/datastore/bufpool"
	"github.com/hawserfs/hawser/datastore/erasure"
	"github.com/hawserfs/hawser/vfs/adapter"
)

// coded reads all shards of each erasure-coded blob. Each shard must pass its own checksums, and
// together they must be consistent and decode to the recorded blob.
func (c *Checker) coded(ctx context.Context, v Volume) error {
	g, ctx := errgroup.WithContext(ctx)
	g.SetLimit(readers)
	for _, set := range v.At.ReplicaSets() {
		if set.Code.IsZero() {
			continue
		}
		blobs := newExpected(v.At, []volume.ReplicaSet{set})
		for id, _, more := blobs.next(); more && ctx.Err() == nil; id, _, more = blobs.next() {
			if b, ok := v.At.StoredBlob(id); ok {
				g.Go(func() error { return c.codedBlob(ctx, v, &set, &b) })
			}
		}
	}
	return g.Wait()
}

// codedBlob reads all shards of a blob.
func (c *Checker) codedBlob(ctx context.Context, v Volume, set *volume.ReplicaSet, b *volume.Blob) error {
	defer c.decoded.Add(1)
	code, size := set.Code, int(set.Code.ShardLen(b.Len))
	shards, missing := make([][]byte, code.Shards()), make([][]byte, code.Shards())
	have, away := 0, 0
	for i, m := range v.At.BlobMembers(b, set) {
		buf := bufpool.Get(size)
		defer buf.Release()
		if !c.stores.Reachable(m) {
			away++
			missing[i] = buf.B
			continue
		}
		err := c.stores.Fetch(ctx, m, cluster.BlobKey{Group: v.ID, Blob: b.Stored, Shard: uint8(i + 1)}, buf.B)
		switch {
		case err == nil:
			have++
			shards[i] = buf.B
			continue
		case ctx.Err() != nil:
			return ctx.Err()
		case c.stores.Lost(err):
			away++
			c.skip(v.Name, m, fmt.Sprintf("stopped responding (%v); skipping its remaining shards", err))
		default:
			if w, ok := adapter.Want(v.now(), v.ID, m, b.Stored); ok && w.Set == set.ID && w.Epoch == set.Epoch {
				c.problem("volume %s: blob %v in replica set %d: disk %d has an unreadable shard: %v", v.Name, b.Stored, set.ID, m, err)
			}
		}
		missing[i] = buf.B
	}
	complain := func(format string, args ...any) {
		now := v.now()
		if x, ok := now.StoredBlob(b.Stored); !ok || x.Set != set.ID {
			return // freed meanwhile
		}
		if s, ok := now.ReplicaSet(set.ID); !ok || s.Epoch != set.Epoch {
			return // its shards are being moved
		}
		c.problem("volume %s: blob %v in replica set %d: %s", v.Name, b.Stored, set.ID, fmt.Sprintf(format, args...))
	}
	switch k := int(code.K); {
	case have+away < k:
		complain("only %d of the %d shards needed to decode it are readable", have, k)
		return nil
	case have < k:
		return nil // the result depends on unreachable stores
	}
	all := slices.Clone(shards)
	if have < len(shards) {
		if err := erasure.Reconstruct(code, shards, missing); err != nil {
			complain("failed to decode its shards: %v", err)
			return nil
		}
		for i := range all {
			if all[i] == nil {
				all[i] = missing[i]
			}
		}
	}
	if on, err := erasure.Consistent(code, all); err != nil || !on {
		complain("its shards are inconsistent: at least one is corrupt (%v)", err)
	}
	if crc, _ := erasure.Sum(all[:code.K], int(b.Len)); crc != b.CRC {
		complain("its shards decode to data with checksum %08x, but the metadata records %08x", crc, b.CRC)
	}
	return nil
}

// now returns the latest state, or the snapshot if that is unavailable.
func (v *Volume) now() volume.View {
	if now, err := v.Fresh(); err == nil {
		return now
	}
	return v.At
}
