package s3

import (
	"context"
	"errors"
	"strconv"
	"strings"

	"github.com/minio/minio-go/v7"

	"github.com/hawserfs/hawser/internal/objstore"
)

// Digest implements objstore.Digester. It sends a request for each part, because their sizes can differ.
func (s *Store) Digest(ctx context.Context, key, etag string) (objstore.Digest, error) {
	o, err := s.head(ctx, key, 0)
	if err != nil {
		return objstore.Digest{}, err
	}
	if o.ETag != etag {
		return objstore.Digest{}, objstore.ErrChanged
	}
	d := objstore.Digest{Size: o.Size}
	sum, count, multipart := strings.Cut(etag, "-")
	if d.MD5, d.Known = s.digest(sum, o.Metadata); d.Known && multipart {
		n, _ := strconv.Atoi(count) // another suffix gives no parts
		d.Parts, err = s.partSizes(ctx, key, n, o.Size)
		d.Known = d.Parts != nil
	}
	return d, err
}

// partSizes returns the sizes of an object's n parts, or nil if the server does not report them.
func (s *Store) partSizes(ctx context.Context, key string, n int, size int64) (parts []int64, _ error) {
	for i := 1; i <= n && n <= maxParts && size >= 0; i++ {
		o, err := s.head(ctx, key, i)
		if errors.Is(err, objstore.ErrDenied) || errors.Is(err, objstore.ErrChanged) {
			return nil, nil // if the cause is not the part number, reading fails too
		}
		if err != nil {
			return nil, err
		}
		parts, size = append(parts, o.Size), size-o.Size
	}
	if size != 0 {
		return nil, nil
	}
	return parts, nil
}

// head describes a part of an object, or all of it if part is 0.
func (s *Store) head(ctx context.Context, key string, part int) (o minio.ObjectInfo, err error) {
	err = s.retry(ctx, request{op: objstore.OpStat, key: key}, func(ctx context.Context) (err error) {
		if o, err = s.core.StatObject(ctx, s.cfg.Bucket, s.cfg.Prefix+key, minio.StatObjectOptions{PartNumber: part}); err == nil && o.Size < 0 {
			return errNoSize
		}
		return err
	})
	return o, err
}
