package blob

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/datastore/bufpool"
	"github.com/hawserfs/hawser/datastore/checksum"
	"github.com/hawserfs/hawser/datastore/segment"
)

// A ShardRequest asks a store to obtain a shard of an erasure-coded blob.
type ShardRequest struct {
	Key  cluster.BlobKey // includes the shard number, which starts at 1
	Meta segment.Meta    // stored with the shard
	Code cluster.Code
	Len  uint32 // the whole blob's length in the volume's metadata
	CRC  uint32 // the whole blob's crc32c in the volume's metadata
	// From[i] is the store that has shard i+1, or 0 if none is available. It may include the
	// requested shard.
	From []cluster.StoreID
	// Urgent exempts the pull from throttling; see PullLimits.Busy.
	Urgent bool
}

// A Maker copies or rebuilds the requested shard into dst. Before each read it calls pay with
// the number of bytes. After an error, dst is undefined.
type Maker func(ctx context.Context, q *ShardRequest, dst []byte, pay func(bytes int) error) error

// Makes enables shard pulls, which use m and share the limits of Pulls. Until it is called, they
// return ENOTSUP.
func (s *Server) Makes(m Maker) { s.maker.Store(&m) }

// pullShard executes a ShardRequest within the limits.
func (s *Server) pullShard(ctx context.Context, id cluster.StoreID, st Store, q *ShardRequest) (PullResult, error) {
	p, makeShard := s.pulls.Load(), s.maker.Load()
	if p == nil || makeShard == nil {
		return PullResult{}, cluster.ENOTSUP
	}
	if s.refuses(q.Key.Group) {
		return PullResult{}, cluster.ESTALE
	}
	if !q.valid() {
		return PullResult{}, cluster.EINVAL
	}
	look := func() (bool, bool, error) { return presentShard(st, q) }
	in := s.intake(p, id)
	return s.pulling(ctx, st, in, q.Len, look, look, func() (*fetched, func(), error) {
		n := int(q.Code.ShardLen(q.Len))
		memory := bufpool.Get(n + checksum.Size(n))
		dst := memory.B[:n:n]
		f := &fetched{key: q.Key, meta: q.Meta, data: dst, urgent: q.Urgent}
		if err := (*makeShard)(ctx, q, dst, func(bytes int) error { return in.pay(ctx, f, bytes) }); err != nil {
			memory.Release()
			return nil, nil, err
		}
		f.sums = checksum.Sums(memory.B[n:n]).Append(dst)
		return f, memory.Release, nil
	})
}

func (q *ShardRequest) valid() bool {
	return q.Code.Valid() && q.Len > 0 && q.Len <= cluster.MaxBlob && len(q.From) == q.Code.Shards() &&
		q.Key.Shard > 0 && int(q.Key.Shard) <= len(q.From)
}

// presentShard reports whether the store has the shard, and whether it must be replaced. A shard
// from an earlier epoch must be, because it may be about to be deleted.
func presentShard(st Store, q *ShardRequest) (there, replace bool, err error) {
	info, err := st.Stat(q.Key)
	switch {
	case errors.Is(err, cluster.ENOBLOB):
		return false, false, nil
	case err != nil:
		return false, false, err
	case info.Len != q.Code.ShardLen(q.Len):
		return true, false, fmt.Errorf("blob: shard %d of %v is already stored with a different length: %w", q.Key.Shard, q.Key.Blob, cluster.ECONFLICT)
	}
	return true, supersedes(q.Meta, info.Meta), nil
}

// PullShard makes a store copy or rebuild a shard of a coded blob, and returns when the shard is
// durable. It is idempotent. An existing shard from another set or an earlier epoch is
// rewritten.
//
// Errors: ENOBLOB (too few shards exist), ECORRUPT (too few are intact), EAGAIN (unreachable
// stores may have enough, or too many pulls are queued), ECONFLICT (the key has different
// content), ENOSPC, EDISK (the pulling store has failed), ENOTSUP (pulls are not enabled),
// EINVAL.
func (c *Client) PullShard(ctx context.Context, addr string, id cluster.StoreID, q *ShardRequest) (PullResult, error) {
	if st := c.store(id); st != nil {
		return c.local.pullShard(ctx, id, st, q)
	}
	if !q.valid() {
		return PullResult{}, fmt.Errorf("blob: cannot pull shard %d of code %v: %w", q.Key.Shard, q.Code, cluster.EINVAL)
	}
	h := head{
		op: opPullShard, store: id, blob: q.Key.Blob, shard: q.Key.Shard, set: q.Meta.Set, epoch: q.Meta.Epoch,
		off: q.CRC, n: q.Len, flags: urgency(q.Urgent),
	}
	// The body holds the code, the store of each shard, and a crc32c.
	body := append(make([]byte, 0, 2+4*len(q.From)+4), q.Code.K, q.Code.M)
	for _, s := range q.From {
		body = binary.BigEndian.AppendUint32(body, uint32(s))
	}
	return c.pulled(ctx, addr, q.Key.Group, &h, binary.BigEndian.AppendUint32(body, checksum.Sum(body)))
}

func parsePullShard(h *head, g cluster.GroupID, b []byte) (*ShardRequest, error) {
	if len(b) < 6 || checksum.Sum(b[:len(b)-4]) != binary.BigEndian.Uint32(b[len(b)-4:]) {
		return nil, cluster.EINVAL
	}
	q := &ShardRequest{
		Key: cluster.BlobKey{Group: g, Blob: h.blob, Shard: h.shard}, Meta: segment.Meta{Set: h.set, Epoch: h.epoch},
		Code: cluster.Code{K: b[0], M: b[1]}, Len: h.n, CRC: h.off, Urgent: h.flags&pullUrgent != 0,
	}
	if b = b[2 : len(b)-4]; !q.Code.Valid() || len(b) != 4*q.Code.Shards() {
		return nil, cluster.EINVAL
	}
	for ; len(b) > 0; b = b[4:] {
		q.From = append(q.From, cluster.StoreID(binary.BigEndian.Uint32(b)))
	}
	return q, nil
}

func (r PullResult) reply() Reply {
	copied := byte(0)
	if r.Copied {
		copied = 1
	}
	return Reply{Head: appendUsage([]byte{copied}, r.Usage)}
}
