package s3

import (
	"bytes"
	"cmp"
	"context"
	"crypto/md5"
	"encoding/base64"
	"errors"
	"fmt"
	"io"
	"sync"
	"time"

	"github.com/minio/minio-go/v7"
	"golang.org/x/sync/errgroup"

	"github.com/hawserfs/hawser/internal/objstore"
	"github.com/hawserfs/hawser/internal/wait"
)

// S3 allows 10,000 parts of 5 MiB to 5 GiB. Parts are buffered, hence the lower maximum.
const (
	maxParts      = 10_000
	minPart       = 32 << 20
	maxObject     = 5 << 40
	inFlightBytes = 96 << 20 // of one upload, but at least one part

	completeTimeout = 15 * time.Minute // for joining the parts; some servers send nothing meanwhile
	abortTimeout    = 5 * time.Second
)

func partSizeFor(size int64) int64 { return max(minPart, (size+maxParts-1)/maxParts) }

// Put implements objstore.Store. It reads src once, in order, and only before it returns.
// Every request carries Content-MD5, which the server verifies.
func (s *Store) Put(ctx context.Context, key string, src io.ReaderAt, size int64) (objstore.Info, error) {
	if size < 0 || size > maxObject {
		return objstore.Info{}, fmt.Errorf("put %q: %w: an object is limited to 5 TiB", key, objstore.ErrDenied)
	}
	put := s.putWhole
	if size > minPart {
		put = s.putMultipart
	}
	etag, err := put(ctx, key, src, size)
	if err != nil {
		return objstore.Info{}, err
	}
	return objstore.Info{Key: key, Size: size, ETag: etag}, nil
}

// Create implements objstore.Store with If-None-Match. If the server refuses that, it sends an ordinary upload.
func (s *Store) Create(ctx context.Context, key string, data []byte) error {
	src, size := bytes.NewReader(data), int64(len(data))
	var ifAbsent minio.PutObjectOptions
	ifAbsent.SetMatchETagExcept("*")
	_, err := s.putWithOptions(ctx, request{op: objstore.OpPut, key: key, bytes: size, optional: true}, src, ifAbsent)
	switch {
	case errors.Is(err, objstore.ErrChanged):
		return fmt.Errorf("%q: %w", key, objstore.ErrExists)
	case errors.Is(err, objstore.ErrDenied):
		_, err = s.putWhole(ctx, key, src, size)
	}
	return err
}

// readPart returns a new buffer, because the transport may read it after a request has failed.
func readPart(src io.ReaderAt, off, size int64) (data []byte, contentMD5 string, _ error) {
	data = make([]byte, size)
	if _, err := io.ReadFull(io.NewSectionReader(src, off, size), data); err != nil {
		return nil, "", fmt.Errorf("failed to read the data to upload: %w", err)
	}
	sum := md5.Sum(data)
	return data, base64.StdEncoding.EncodeToString(sum[:]), nil
}

// confirmed rejects a success without an ETag, such as the page of a web server.
func confirmed(etag string, err error) (string, error) {
	if err == nil && etag == "" {
		err = errors.New("the response to an upload has no ETag")
	}
	return etag, err
}

func (s *Store) putWhole(ctx context.Context, key string, src io.ReaderAt, size int64) (etag string, _ error) {
	return s.putWithOptions(ctx, request{op: objstore.OpPut, key: key, bytes: size}, src, minio.PutObjectOptions{})
}

// putWithOptions uploads an object in one request.
func (s *Store) putWithOptions(ctx context.Context, r request, src io.ReaderAt, options minio.PutObjectOptions) (etag string, _ error) {
	data, digest, err := readPart(src, 0, r.bytes)
	if err != nil {
		return "", err
	}
	options.DisableContentSha256 = true
	err = s.retry(ctx, r, func(ctx context.Context) error {
		info, err := s.core.PutObject(ctx, s.cfg.Bucket, s.cfg.Prefix+r.key, bytes.NewReader(data), r.bytes, digest, "", options)
		etag, err = confirmed(info.ETag, err)
		return err
	})
	return etag, err
}

func (s *Store) putMultipart(ctx context.Context, key string, src io.ReaderAt, size int64) (etag string, _ error) {
	var upload string
	if err := s.retry(ctx, request{op: objstore.OpPut, key: key}, func(ctx context.Context) (err error) {
		upload, err = s.core.NewMultipartUpload(ctx, s.cfg.Bucket, s.cfg.Prefix+key, minio.PutObjectOptions{})
		if err == nil && upload == "" {
			err = errors.New("the response has no upload id")
		}
		return err
	}); err != nil {
		return "", err
	}
	parts, err := s.putParts(ctx, key, upload, src, size)
	if err == nil {
		etag, err = s.complete(ctx, key, upload, parts)
	}
	if err != nil {
		ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), abortTimeout)
		defer cancel()
		_ = s.core.AbortMultipartUpload(ctx, s.cfg.Bucket, s.cfg.Prefix+key, upload) // a failure only leaves parts behind
	}
	return etag, err
}

// complete makes the server join the parts of an upload. Meanwhile it sends a listing now and
// then, whose outcome tells Config.Observe whether a silent server is working or has stopped.
func (s *Store) complete(ctx context.Context, key, upload string, parts []minio.CompletePart) (etag string, _ error) {
	watching, stop := context.WithCancel(ctx)
	var watcher sync.WaitGroup
	defer watcher.Wait()
	defer stop()
	watcher.Go(func() {
		for wait.Sleep(watching, stallTimeout) {
			_ = s.attempt(watching, request{op: objstore.OpList, key: key, optional: true}, func(ctx context.Context) error {
				_, err := s.listOnce(ctx, key, objstore.Position{}, 1)
				return err
			})
		}
	})
	// The library detects an error in the body of a 200 response.
	err := s.retry(ctx, request{op: objstore.OpPut, key: key, extra: completeTimeout}, func(ctx context.Context) error {
		info, err := s.completer.CompleteMultipartUpload(ctx, s.cfg.Bucket, s.cfg.Prefix+key, upload, parts, minio.PutObjectOptions{})
		etag, err = confirmed(info.ETag, err)
		return err
	})
	return etag, err
}

func (s *Store) putParts(ctx context.Context, key, upload string, src io.ReaderAt, size int64) ([]minio.CompletePart, error) {
	partSize := partSizeFor(size)
	parts := make([]minio.CompletePart, (size+partSize-1)/partSize)
	g, ctx := errgroup.WithContext(ctx)
	g.SetLimit(int(max(1, inFlightBytes/partSize)))
	for i := range parts {
		off := int64(i) * partSize
		n := min(partSize, size-off)
		data, digest, err := readPart(src, off, n)
		if err = cmp.Or(err, ctx.Err()); err != nil {
			return nil, cmp.Or(g.Wait(), err)
		}
		parts[i].PartNumber = i + 1
		g.Go(func() error {
			return s.retry(ctx, request{op: objstore.OpPut, key: key, bytes: n}, func(ctx context.Context) error {
				part, err := s.core.PutObjectPart(ctx, s.cfg.Bucket, s.cfg.Prefix+key, upload, i+1, bytes.NewReader(data), n,
					minio.PutObjectPartOptions{Md5Base64: digest, DisableContentSha256: true})
				parts[i].ETag, err = confirmed(part.ETag, err)
				return err
			})
		})
	}
	return parts, g.Wait()
}
