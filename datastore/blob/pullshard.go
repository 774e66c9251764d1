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

// A ShardRequest tells a store to get a shard of a coded blob.
type ShardRequest struct {
	Key  cluster.BlobKey // with the shard, of which the first one is 1
	Meta segment.Meta    // that the shard is put with
	Code cluster.Code
	Len  uint32 // of the whole blob, as its volume says
	CRC  uint32 // crc32c of the whole blob, likewise
	// From[i] has shard i+1; 0: it can't be had. One may have the very shard that is
	// asked for.
	From []cluster.StoreID
	// Urgent: clients are not given way (see PullLimits.Busy).
	Urgent bool
}

// A Maker gets the shard that a request asks for, whole and right, into dst. It
// calls pay before it reads anything, with how many bytes. Where it returns an
// error, dst does not matter.
type Maker func(ctx context.Context, q *ShardRequest, dst []byte, pay func(bytes int) error) error

// Makes lets the server's stores get shards by m, within the limits of Pulls.
// Until then a pull of a shard is ENOTSUP.
func (s *Server) Makes(m Maker) { s.maker.Store(&m) }

// pullShard runs a pull of a shard, within the limits.
func (s *Server) pullShard(ctx context.Context, st Store, q *ShardRequest) (PullResult, error) {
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
	return s.pulling(ctx, st, p, q.Len, look, look, func() (*fetched, func(), error) {
		n := int(q.Code.ShardLen(q.Len))
		memory := bufpool.Get(n + checksum.Size(n))
		dst := memory.B[:n:n]
		f := &fetched{key: q.Key, meta: q.Meta, data: dst, urgent: q.Urgent}
		if err := (*makeShard)(ctx, q, dst, func(bytes int) error { return p.pay(ctx, f, bytes) }); err != nil {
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

// presentShard looks at what the store itself has of the shard, and says whether
// that is to be replaced: it was put to another set or at an earlier epoch, so
// that it may be about to be deleted.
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
	return true, info.Meta.Set != q.Meta.Set || info.Meta.Epoch < q.Meta.Epoch, nil
}

// PullShard makes a store get a shard of a coded blob, and returns when it is
// durable there: from the store that has it, or made of others. Again, it finds the
// shard and does nothing. One that was put to another set, or at an earlier epoch,
// is put anew.
//
// Errors: ENOBLOB (there are too few shards), ECORRUPT (those that there are are
// damaged), EAGAIN (stores that could not be reached may have enough, or too many
// pulls wait), ECONFLICT (another content is stored under the key), ENOSPC, EDISK (of the
// store itself), ENOTSUP (its node does not pull), EINVAL.
func (c *Client) PullShard(ctx context.Context, addr string, id cluster.StoreID, q *ShardRequest) (PullResult, error) {
	if st := c.store(id); st != nil {
		return c.local.pullShard(ctx, st, q)
	}
	if !q.valid() {
		return PullResult{}, fmt.Errorf("blob: cannot pull shard %d of code %v: %w", q.Key.Shard, q.Code, cluster.EINVAL)
	}
	h := head{
		op: opPullShard, store: id, blob: q.Key.Blob, shard: q.Key.Shard, set: q.Meta.Set, epoch: q.Meta.Epoch,
		off: q.CRC, n: q.Len, flags: urgency(q.Urgent),
	}
	// The body: the code, the store of each shard, and a crc32c of that.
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
