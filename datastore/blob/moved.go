package blob

import (
	"context"
	"encoding/binary"
	"errors"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/datastore/segment"
)

// DeleteMoved deletes up to MaxDelete obsolete copies of one group, and returns how many it
// deleted. It skips a copy that has changed since it was listed. A copy that was rewritten
// because its store is rejoining the set has a different Meta, so a delayed request is harmless.
func (c *Client) DeleteMoved(ctx context.Context, addr string, id cluster.StoreID, g cluster.GroupID, copies []segment.Info) (int, error) {
	if len(copies) > MaxDelete {
		return 0, cluster.EINVAL
	}
	if st := c.store(id); st != nil {
		return c.local.deleteMoved(ctx, id, st, copies)
	}
	body := make([]byte, 0, len(copies)*infoLen)
	for i := range copies {
		if copies[i].Key.Group != g {
			return 0, cluster.EINVAL
		}
		body = appendInfo(body, &copies[i])
	}
	r, err := c.call(ctx, addr, g, &head{op: opDeleteMoved, store: id, n: uint32(len(copies))}, body)
	if err != nil {
		return 0, err
	}
	defer r.free()
	if len(r.Head) != 4 {
		return 0, cluster.ECORRUPT
	}
	return int(binary.BigEndian.Uint32(r.Head)), nil
}

func (s *Server) deleteMoved(ctx context.Context, id cluster.StoreID, st Store, copies []segment.Info) (int, error) {
	d := s.disk(id)
	d.moved <- struct{}{}
	defer func() { <-d.moved }()
	keys := make([]cluster.BlobKey, 0, len(copies))
	for i := range copies {
		now, err := st.Stat(copies[i].Key)
		switch {
		case errors.Is(err, cluster.ENOBLOB):
		case err != nil:
			return 0, err
		case now == copies[i]:
			keys = append(keys, now.Key)
		}
	}
	if len(keys) == 0 {
		return 0, nil
	}
	return len(keys), st.Delete(ctx, keys)
}

// Verify is like Stat, but the store also reads its copy. A damaged copy is ECORRUPT or EIO.
func (c *Client) Verify(ctx context.Context, addr string, id cluster.StoreID, key cluster.BlobKey) (segment.Info, error) {
	if st := c.store(id); st != nil {
		return verify(ctx, st, key)
	}
	r, err := c.call(ctx, addr, key.Group, &head{op: opStat, store: id, blob: key.Blob, shard: key.Shard, flags: statVerify})
	if err != nil {
		return segment.Info{}, err
	}
	defer r.free()
	if len(r.Head) <= infoLen { // a store that has read its copy appends a byte
		return segment.Info{}, cluster.ECORRUPT
	}
	return parseInfo(r.Head, key.Group), nil
}

func verify(ctx context.Context, st Store, key cluster.BlobKey) (segment.Info, error) {
	info, err := st.Stat(key)
	if err != nil {
		return info, err
	}
	b, err := st.Read(ctx, key, 0, info.Len)
	if err != nil {
		return info, err
	}
	defer b.Release()
	if b.Sums.Verify(b.Data) >= 0 || b.Sums.Whole(len(b.Data)) != info.CRC {
		return info, cluster.ECORRUPT
	}
	return info, nil
}
