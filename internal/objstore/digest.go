package objstore

import (
	"context"
	"crypto/md5"
	"io"
)

// A Digester is a Store that can tell what an ETag says about an object's content.
type Digester interface {
	Store
	// Digest describes one version of an object.
	Digest(ctx context.Context, key, etag string) (Digest, error)
}

// A Digest is the expected content of an object.
type Digest struct {
	Size  int64
	Known bool // false if the ETag is no digest, or cannot be recomputed
	MD5   [md5.Size]byte
	// Parts are the part sizes of a multipart upload. MD5 then covers the digests of the parts.
	Parts []int64
}

// Matches reads the whole object from r and compares it. Any content matches an unknown digest.
func (d Digest) Matches(r io.Reader) (bool, error) {
	if !d.Known {
		_, err := io.CopyN(io.Discard, r, d.Size)
		return err == nil, err
	}
	whole := md5.New()
	if d.Parts == nil {
		if _, err := io.CopyN(whole, r, d.Size); err != nil {
			return false, err
		}
	}
	for _, size := range d.Parts {
		part := md5.New()
		if _, err := io.CopyN(part, r, size); err != nil {
			return false, err
		}
		whole.Write(part.Sum(nil))
	}
	return [md5.Size]byte(whole.Sum(nil)) == d.MD5, nil
}
