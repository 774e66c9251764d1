package placement

import (
	"context"
	"errors"
	"slices"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/datastore/checksum"
)

// Source returns the store that a read of a blob at offset off should ask first, or 0 if there is
// none. For a coded blob, that is the store of the shard with this offset.
func (p *Placement) Source(c Coded, off uint32) cluster.StoreID {
	switch {
	case len(c.Members) == 0:
		return 0
	case c.Code.IsZero():
		return p.nearest(c.Members)[0]
	case !c.Code.Valid() || len(c.Members) != c.Code.Shards() || off >= c.Len:
		return 0
	}
	return c.Members[off/c.Code.ShardLen(c.Len)]
}

// FillFrom is Fill for a read that has waited for its turn at source. It asks that store first,
// unless the store has failed meanwhile, so that the read does not spend this turn on another disk.
//
// If every replica has a corrupt block in the range, it reads each half by itself, and so succeeds as long as
// each block is intact in some replica. Fill does not, because repair asks it whether one copy is whole.
func (p *Placement) FillFrom(ctx context.Context, source cluster.StoreID, g cluster.GroupID, c Coded, off uint32, dst []byte) error {
	err := p.fillFrom(ctx, source, g, c, off, dst)
	if !errors.Is(err, cluster.EIO) || !c.Code.IsZero() || len(c.Members) == 1 {
		return err
	}
	first, last := off/checksum.Block, (off+uint32(len(dst))-1)/checksum.Block
	if first == last {
		return err
	}
	middle := (first + last + 1) / 2 * checksum.Block
	if err := p.FillFrom(ctx, source, g, c, off, dst[:middle-off]); err != nil {
		return err
	}
	return p.FillFrom(ctx, source, g, c, middle, dst[middle-off:])
}

// fillFrom fills all of dst from one replica, or from shards.
func (p *Placement) fillFrom(ctx context.Context, source cluster.StoreID, g cluster.GroupID, c Coded, off uint32, dst []byte) error {
	i, key := slices.Index(c.Members, source), cluster.BlobKey{Group: g, Blob: c.Blob}
	switch {
	case i < 0 || !c.Code.IsZero() || p.doubtful(source):
		return p.Fill(ctx, g, c, off, dst)
	case p.cfg.Client.Local(source):
		return p.fillLocal(ctx, key, c.Members, i, off, dst)
	}
	order := p.nearest(c.Members)
	copy(order[1:], order[:slices.Index(order, source)])
	order[0] = source
	return p.fillRemote(ctx, key, order, nil, off, dst)
}

// doubtful reports whether a store is slow, is down or has recently failed.
func (p *Placement) doubtful(id cluster.StoreID) bool {
	if p.slow(id) {
		return true
	}
	if p.cfg.Client.Local(id) {
		return false
	}
	_, up := p.cfg.Map.Addr(id)
	return !up || p.stores.get(id).suspect(p.cfg.Suspect)
}
