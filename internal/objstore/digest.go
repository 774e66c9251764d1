package objstore

import (
	"bytes"
	"context"
	"hash"
)

// A Digester is a Store that can tell what the server knows about an object's content.
type Digester interface {
	Store
	// Digest describes one version of an object.
	Digest(ctx context.Context, key, etag string) (Digest, error)
}

// A Digest is the expected content of an object.
type Digest struct {
	Size int64
	Hash func() hash.Hash // nil if the server has no checksum that can be recomputed
	Sum  []byte
	// Parts are the part sizes of a multipart upload. Sum then covers the sums of the parts.
	Parts []int64
}

// Known reports whether the digest can tell wrong content.
func (d Digest) Known() bool { return d.Hash != nil }

// A Check compares an object's bytes with its digest.
type Check struct {
	digest      Digest // Parts has those that are unfinished
	whole, part hash.Hash
	inPart      int64 // bytes in part
}

// Check returns a Check that has seen no bytes.
func (d Digest) Check() *Check {
	c := &Check{digest: d}
	if d.Known() {
		c.whole = d.Hash()
		if d.Parts != nil {
			c.part = d.Hash()
		}
	}
	return c
}

// Add takes the next bytes of the object.
func (c *Check) Add(p []byte) {
	if c.whole != nil && c.part == nil {
		c.whole.Write(p)
	}
	for c.part != nil && len(c.digest.Parts) > 0 {
		n := min(int64(len(p)), c.digest.Parts[0]-c.inPart)
		c.part.Write(p[:n])
		if p, c.inPart = p[n:], c.inPart+n; c.inPart < c.digest.Parts[0] {
			return
		}
		c.whole.Write(c.part.Sum(nil))
		c.part.Reset()
		c.digest.Parts, c.inPart = c.digest.Parts[1:], 0
	}
}

// Matches reports whether the bytes added are the object's. Any bytes match an unknown digest.
func (c *Check) Matches() bool { return c.whole == nil || bytes.Equal(c.whole.Sum(nil), c.digest.Sum) }
