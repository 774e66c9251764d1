package placement

import (
	"context"
	"fmt"
	"time"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/datastore/bufpool"
	"github.com/hawserfs/hawser/datastore/erasure"
	"github.com/hawserfs/hawser/internal/mutation"
)

// Shard fills dst with the whole shard i+1 of a coded blob. It copies the shard from member i,
// and rebuilds it if that fails. A member that is down is tried last. crc is the recorded checksum
// of the whole blob. Before each read, pay is called with its size and may block to limit the rate.
//
// The errors are those of Rebuild and pay.
func (p *Placement) Shard(ctx context.Context, g cluster.GroupID, c Coded, crc uint32, i int, dst []byte, pay func(bytes int) error) error {
	if err := c.check(i, dst); err != nil {
		return err
	}
	id := c.Members[i]
	up := false
	if id != 0 {
		_, heard := p.cfg.Map.Addr(id)
		up = heard || p.cfg.Client.Local(id)
	}
	if up {
		if copied, err := p.copyShard(ctx, g, c, i, dst, pay); copied || err != nil {
			return err
		}
	}
	if err := pay(len(dst) * int(c.Code.K)); err != nil {
		return err
	}
	err := p.Rebuild(ctx, g, c, crc, i, dst)
	if err != nil && id != 0 && !up {
		// A store that has failed may still answer.
		if copied, _ := p.copyShard(ctx, g, c, i, dst, pay); copied {
			return nil
		}
	}
	return err
}

// copyShard reads shard i+1 from its member into dst. A failed read is no error.
func (p *Placement) copyShard(ctx context.Context, g cluster.GroupID, c Coded, i int, dst []byte, pay func(int) error) (copied bool, _ error) {
	if err := pay(len(dst)); err != nil {
		return false, err
	}
	get, cancel := context.WithTimeout(ctx, p.cfg.Timeout)
	defer cancel()
	buf, err := p.getFrom(get, c.Members[i], cluster.BlobKey{Group: g, Blob: c.Blob, Shard: uint8(i + 1)}, 0, uint32(len(dst)))
	if err != nil {
		return false, ctx.Err()
	}
	defer buf.Release()
	copy(dst, buf.Bytes)
	return true, nil
}

// Rebuild reconstructs the whole shard i+1 of a coded blob into dst, from the shards of the
// other members. It reads neither member i nor members whose id is 0.
//
// It uses only shards that decode to a blob with the recorded checksum crc. If they do not, one
// of them is wrong despite its block checksums, and Rebuild substitutes other shards for each in
// turn. This keeps a bad shard from corrupting the new one.
//
// The errors are those of getCoded, and ECORRUPT if no combination of the available shards
// matches crc.
func (p *Placement) Rebuild(ctx context.Context, g cluster.GroupID, c Coded, crc uint32, i int, dst []byte) error {
	if err := c.check(i, dst); err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, p.cfg.Timeout)
	r := p.newCodedGet(g, &c, 0, nil)
	defer r.end(cancel)
	for j := range r.shards {
		r.shards[j].skip = j == i || c.Members[j] == 0
	}
	b := rebuild{c: &c, crc: crc, i: i, dst: dst, tried: map[uint32]bool{}}
	r.askParts(ctx)
	hedge := p.gets.hedge(p.cfg.Hedge)
	timer := time.NewTimer(hedge)
	defer timer.Stop()
	for r.running > 0 {
		select {
		case a := <-r.answers:
			r.running--
			r.take(&a)
			if parts := r.parts(); parts != nil {
				if done, err := b.from(parts); done || err != nil {
					return err
				}
				if r.running == 0 { // the shards so far do not match the checksum
					r.enough++
				}
			}
			r.askParts(ctx)
		case <-timer.C:
			r.late()
			r.askParts(ctx)
			timer.Reset(hedge)
		case <-ctx.Done():
			return r.interrupted(ctx)
		}
	}
	if len(b.tried) > 0 {
		return fmt.Errorf("placement: the shards of blob %v do not match its checksum: %w", c.Blob, cluster.ECORRUPT)
	}
	return r.verdict()
}

// check validates the arguments for rebuilding shard i+1 into dst.
func (c *Coded) check(i int, dst []byte) error {
	if !c.Code.Valid() || len(c.Members) != c.Code.Shards() || i < 0 || i >= len(c.Members) ||
		c.Len == 0 || len(dst) != int(c.Code.ShardLen(c.Len)) {
		return fmt.Errorf("placement: cannot rebuild shard %d of blob %v of %d bytes, code %v, in %d bytes: %w",
			i+1, c.Blob, c.Len, c.Code, len(dst), cluster.EINVAL)
	}
	return nil
}

// A rebuild reconstructs one shard from others.
type rebuild struct {
	c     *Coded
	crc   uint32
	i     int
	dst   []byte
	tried map[uint32]bool // bit masks of the combinations already tried
}

// maxTried bounds the combinations of shards that are tried.
const maxTried = 64

// from looks for k of parts that decode to the blob, and rebuilds the shard from them. It tries
// the first k, and then every substitution of one of those.
func (b *rebuild) from(parts [][]byte) (done bool, err error) {
	k := int(b.c.Code.K)
	var first, others []int
	for j := range parts {
		switch {
		case parts[j] == nil:
		case len(first) < k:
			first = append(first, j)
		default:
			others = append(others, j)
		}
	}
	if done, err = b.try(parts, first); done || err != nil {
		return done, err
	}
	for _, o := range others {
		for out := range first {
			with := append([]int{o}, first...)
			with[out+1] = with[k]
			if done, err = b.try(parts, with[:k]); done || err != nil {
				return done, err
			}
		}
	}
	return false, nil
}

// try rebuilds the shard from the k parts listed in of, if they decode to the blob.
func (b *rebuild) try(parts [][]byte, of []int) (done bool, err error) {
	mask := uint32(0)
	use := make([][]byte, len(parts))
	for _, j := range of {
		mask |= 1 << j
		use[j] = parts[j]
	}
	if b.tried[mask] || len(b.tried) >= maxTried {
		return false, nil
	}
	b.tried[mask] = true
	into := make([][]byte, len(parts))
	for j := range int(b.c.Code.K) {
		if use[j] != nil {
			continue
		}
		into[j] = b.dst
		if j != b.i {
			buf := bufpool.Get(len(b.dst))
			defer buf.Release()
			into[j] = buf.B
		}
	}
	if err := erasure.Reconstruct(b.c.Code, use, into); err != nil {
		return false, err
	}
	for j := range int(b.c.Code.K) {
		if use[j] == nil {
			use[j] = into[j]
		}
	}
	if crc, padded := erasure.Sum(use[:b.c.Code.K], int(b.c.Len)); mutation.RebuildVerifies.Holds() && (crc != b.crc || !padded) {
		return false, nil
	}
	if b.i < int(b.c.Code.K) {
		return true, nil // a data shard has already been decoded into dst
	}
	clear(into)
	into[b.i] = b.dst
	clear(use[b.c.Code.K:])
	return true, erasure.Reconstruct(b.c.Code, use, into)
}
