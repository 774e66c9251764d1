package placement

import (
	"context"
	"fmt"
	"time"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/datastore/bufpool"
	"github.com/hawserfs/hawser/datastore/erasure"
)

// Shard leaves shard i+1 of a coded blob in dst, which has room for all of it:
// as member i has it, or rebuilt where that can't be reached or does not have it
// right. crc is that of the whole blob, as its record says. pay is called before
// anything is read, with how many bytes, to wait for them to be allowed.
//
// Errors: as Rebuild, and those of pay.
func (p *Placement) Shard(ctx context.Context, g cluster.GroupID, c Coded, crc uint32, i int, dst []byte, pay func(bytes int) error) error {
	if err := c.check(i, dst); err != nil {
		return err
	}
	if id := c.Members[i]; id != 0 {
		if _, up := p.cfg.Map.Addr(id); up || p.cfg.Client.Local(id) {
			if err := pay(len(dst)); err != nil {
				return err
			}
			key := cluster.BlobKey{Group: g, Blob: c.Blob, Shard: uint8(i + 1)}
			get, cancel := context.WithTimeout(ctx, p.cfg.Timeout)
			buf, err := p.getFrom(get, id, key, 0, uint32(len(dst)))
			cancel()
			if err == nil {
				copy(dst, buf.Bytes)
				buf.Release()
				return nil
			}
			if ctx.Err() != nil {
				return ctx.Err()
			}
		}
	}
	if err := pay(len(dst) * int(c.Code.K)); err != nil {
		return err
	}
	return p.Rebuild(ctx, g, c, crc, i, dst)
}

// Rebuild makes shard i+1 of a coded blob, that of member i, of the shards that
// other members have, and leaves it in dst, which has room for all of it. It is
// for making a lost shard again, on whatever store: member i is not asked, nor
// is a member 0.
//
// The shards that it is made of were found to make up the blob: crc is that of
// the whole, as its record says. Where they do not, one of them is not what it
// should be in spite of its checksums; then others take the place of each in
// turn. Without that a shard that is wrong would make another one wrong.
//
// Errors: as GetCoded; and ECORRUPT if no shards that can be had make it up.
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
				if r.running == 0 { // what there is does not make it up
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

// check reports whether shard i+1 can be made in dst.
func (c *Coded) check(i int, dst []byte) error {
	if !c.Code.Valid() || len(c.Members) != c.Code.Shards() || i < 0 || i >= len(c.Members) ||
		c.Len == 0 || len(dst) != int(c.Code.ShardLen(c.Len)) {
		return fmt.Errorf("placement: cannot rebuild shard %d of blob %v of %d bytes, code %v, in %d bytes: %w",
			i+1, c.Blob, c.Len, c.Code, len(dst), cluster.EINVAL)
	}
	return nil
}

// A rebuild is the making of one shard from others.
type rebuild struct {
	c     *Coded
	crc   uint32
	i     int
	dst   []byte
	tried map[uint32]bool // sets of shards that do not make up the blob
}

// maxTried bounds how many sets of shards are tried.
const maxTried = 64

// from makes the shard of k of those that are there, if any make up the blob:
// the first ones, or these with one of the others in the place of each.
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

// try makes the shard of k others, if they make up the blob.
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
	if crc, padded := erasure.Sum(use[:b.c.Code.K], int(b.c.Len)); on(ruleRebuilt) && (crc != b.crc || !padded) {
		return false, nil
	}
	if b.i < int(b.c.Code.K) {
		return true, nil // it is one of those
	}
	clear(into)
	into[b.i] = b.dst
	clear(use[b.c.Code.K:])
	return true, erasure.Reconstruct(b.c.Code, use, into)
}
