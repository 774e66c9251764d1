package erasure

import (
	"fmt"
	"slices"
	"sync"

	"github.com/klauspost/reedsolomon"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/datastore/bufpool"
	"github.com/hawserfs/hawser/datastore/checksum"
)

// A Shard is one shard of a blob: its bytes, in pieces, and their checksums.
type Shard struct {
	Data [][]byte
	Sums checksum.Sums
}

// A Coded holds a blob's shards, with the data shards first. The data shards alias the blob's
// bytes.
type Coded struct {
	Code   cluster.Code
	Shards []Shard
	bufs   []*bufpool.Buffer
}

// Release frees the memory that Encode allocated. The shards must not be used afterwards.
func (c *Coded) Release() {
	for _, b := range c.bufs {
		b.Release()
	}
	c.Shards, c.bufs = nil, nil
}

// encoders caches an encoder for each code.
var encoders sync.Map // cluster.Code -> reedsolomon.Encoder

func encoder(c cluster.Code) (reedsolomon.Encoder, error) {
	if e, ok := encoders.Load(c); ok {
		return e.(reedsolomon.Encoder), nil
	}
	if !c.Valid() {
		return nil, fmt.Errorf("erasure: unsupported erasure code %v: %w", c, cluster.EINVAL)
	}
	// One goroutine is enough, because many blobs are in flight and a core encodes faster than
	// disks write.
	e, err := reedsolomon.New(int(c.K), int(c.M), reedsolomon.WithMaxGoroutines(1))
	if err != nil {
		return nil, fmt.Errorf("erasure: code %v: %w", c, err)
	}
	encoders.Store(c, e)
	return e, nil
}

var zeros [64 << 10]byte

// Encode encodes the concatenation of data, whose checksums are sums. It returns EINVAL if the
// blob is empty or too large.
func Encode(code cluster.Code, data [][]byte, sums checksum.Sums) (*Coded, error) {
	enc, err := encoder(code)
	if err != nil {
		return nil, err
	}
	n := 0
	for _, p := range data {
		n += len(p)
	}
	if n == 0 || n > cluster.MaxBlob || sums.Len() != checksum.Count(n) {
		return nil, fmt.Errorf("erasure: invalid blob of %d bytes with %d checksums: %w", n, sums.Len(), cluster.EINVAL)
	}
	size := int(code.ShardLen(uint32(n)))
	c := &Coded{Code: code, Shards: make([]Shard, code.Shards())}
	whole := make([][]byte, code.Shards()) // each shard as a contiguous slice
	for i := range int(code.K) {
		s := &c.Shards[i]
		s.Data = cut(data, i*size, size)
		have := 0
		for _, p := range s.Data {
			have += len(p)
		}
		if have == size {
			s.Sums = sums[checksum.Size(i*size):][:checksum.Size(size)]
		} else {
			for left := size - have; left > 0; {
				k := min(left, len(zeros))
				s.Data = append(s.Data, zeros[:k])
				left -= k
			}
			s.Sums = checksum.Sums(c.get(checksum.Size(size))[:0]).Append(s.Data...)
		}
		whole[i] = c.join(s.Data, size)
	}
	for i := int(code.K); i < len(whole); i++ {
		whole[i] = c.get(size)
	}
	if err := enc.Encode(whole); err != nil {
		c.Release()
		return nil, fmt.Errorf("erasure: encoding %v: %w", code, err)
	}
	for i := int(code.K); i < len(whole); i++ {
		c.Shards[i] = Shard{
			Data: [][]byte{whole[i]},
			Sums: checksum.Sums(c.get(checksum.Size(size))[:0]).Append(whole[i]),
		}
	}
	return c, nil
}

// get allocates n bytes that stay valid until Release.
func (c *Coded) get(n int) []byte {
	b := bufpool.Get(n)
	c.bufs = append(c.bufs, b)
	return b.B
}

// join concatenates pieces, which have n bytes in total.
func (c *Coded) join(pieces [][]byte, n int) []byte {
	if len(pieces) == 1 {
		return pieces[0]
	}
	b := c.get(n)
	at := 0
	for _, p := range pieces {
		at += copy(b[at:], p)
	}
	return b
}

// cut returns bytes [off, off+n) of the concatenated data, or fewer at its end.
func cut(data [][]byte, off, n int) (out [][]byte) {
	for _, p := range data {
		if n == 0 {
			break
		}
		if off >= len(p) {
			off -= len(p)
			continue
		}
		p = p[off:]
		off = 0
		p = p[:min(n, len(p))]
		out = append(out, p)
		n -= len(p)
	}
	return out
}

// Reconstruct rebuilds missing shards, or the same range of each. shards has k+m entries: at
// least k of equal length, and the rest empty. A missing shard i is rebuilt into dst[i] if that
// is not nil, and dst[i] must be large enough. Reconstruct returns EINVAL if there are too few
// shards or their lengths differ.
func Reconstruct(code cluster.Code, shards, dst [][]byte) error {
	enc, err := encoder(code)
	if err != nil {
		return err
	}
	if len(shards) != code.Shards() || len(dst) != len(shards) {
		return fmt.Errorf("erasure: wrong number of shards (%d) for code %v: %w", len(shards), code, cluster.EINVAL)
	}
	all := make([][]byte, len(shards))
	want := make([]bool, len(shards))
	for i := range shards {
		switch {
		case len(shards[i]) > 0:
			all[i] = shards[i]
		case dst[i] != nil:
			all[i], want[i] = dst[i][:0], true
		}
	}
	if err := enc.ReconstructSome(all, want); err != nil {
		return fmt.Errorf("erasure: decoding %v: %v: %w", code, err, cluster.EINVAL)
	}
	for i := range dst {
		if want[i] && &all[i][0] != &dst[i][0] {
			return fmt.Errorf("erasure: no buffer for shard %d: %w", i, cluster.EINVAL)
		}
	}
	return nil
}

// Sum returns the crc32c of a blob of n bytes from its data shards, and whether their padding is
// all zeros. The padding matters because the parity shards depend on it.
func Sum(data [][]byte, n int) (crc uint32, padded bool) {
	padded = true
	for _, s := range data {
		own := min(n, len(s))
		crc = checksum.Update(crc, s[:own])
		n -= own
		padded = padded && !slices.ContainsFunc(s[own:], func(x byte) bool { return x != 0 })
	}
	return crc, padded
}

// Consistent reports whether the parity shards match the data shards. It accepts all k+m shards,
// or the same range of each.
func Consistent(code cluster.Code, shards [][]byte) (bool, error) {
	enc, err := encoder(code)
	if err != nil {
		return false, err
	}
	ok, err := enc.Verify(shards)
	if err != nil {
		return false, fmt.Errorf("erasure: comparing the shards of %v: %v: %w", code, err, cluster.EINVAL)
	}
	return ok, nil
}
