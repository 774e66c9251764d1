package s3

import (
	"context"
	"crypto/md5"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"net/http"

	"github.com/minio/minio-go/v7"

	"github.com/hawserfs/hawser/internal/objstore"
)

// Read implements objstore.Store. It checks the version, range and length of the response.
// If p is the whole object and etag is its MD5 digest, it checks that too. A wrong response
// for the right version is permanent if every attempt gets the same one.
func (s *Store) Read(ctx context.Context, key, etag string, off int64, p []byte) error {
	if len(p) == 0 {
		return nil
	}
	var options minio.GetObjectOptions
	end := off + int64(len(p))
	if err := options.SetRange(off, end-1); err != nil {
		return err
	}
	if etag != "" {
		options.Set("If-Match", `"`+etag+`"`)
	}
	var wrong repeats
	return s.retry(ctx, request{op: objstore.OpRead, key: key, bytes: end - off}, func(ctx context.Context) error {
		body, info, header, err := s.core.GetObject(ctx, s.cfg.Bucket, s.cfg.Prefix+key, options)
		if err != nil {
			return err
		}
		defer body.Close()
		if etag != "" && info.ETag != etag { // the server ignores If-Match
			return objstore.ErrChanged
		}
		size, err := checkRange(header.Get("Content-Range"), info.Size, off, end)
		if err != nil && header.Get("Content-Range") == "" && etag != "" && !errors.Is(err, objstore.ErrChanged) && wrong.always("range") {
			return fmt.Errorf("%w: the server does not send ranges of this object", objstore.ErrDenied)
		}
		if err != nil {
			return err
		}
		if _, err := io.ReadFull(body, p); err != nil {
			return fmt.Errorf("short response: %w", err)
		}
		if digest, ok := s.digest(etag, header); ok && size == int64(len(p)) && digest != md5.Sum(p) {
			if wrong.always(fmt.Sprint(md5.Sum(p))) {
				return objstore.ErrCorrupt
			}
			return errors.New("corrupt response: the data does not match the MD5 digest in its ETag")
		}
		return nil
	})
}

// repeats counts the attempts of a request that have failed in the same way.
type repeats struct {
	fault string
	count int
}

// always records a fault, and reports whether all attempts have now had it.
func (r *repeats) always(fault string) bool {
	if fault != r.fault {
		*r = repeats{fault: fault}
	}
	r.count++
	return r.count == attempts
}

// checkRange verifies that a response begins with the bytes from off to end, and returns
// the object's size. length is the Content-Length, or -1.
func checkRange(contentRange string, length, off, end int64) (size int64, _ error) {
	first, last, size := int64(0), length-1, length
	if contentRange != "" || length < 0 {
		if _, err := fmt.Sscanf(contentRange, "bytes %d-%d/%d", &first, &last, &size); err != nil {
			return 0, fmt.Errorf("malformed Content-Range %q", contentRange)
		}
	}
	switch {
	case size < end:
		return 0, objstore.ErrChanged
	case first != off || last < end-1 || length >= 0 && length != last-first+1:
		return 0, fmt.Errorf("wrong range: requested bytes %d-%d, received %d bytes as %d-%d", off, end-1, length, first, last)
	}
	return size, nil
}

// digest returns the MD5 digest that etag is, if it is one. It is none after a multipart
// upload, which adds a suffix, or with any encryption but SSE-S3.
func (s *Store) digest(etag string, h http.Header) (digest [md5.Size]byte, ok bool) {
	b, err := hex.DecodeString(etag)
	encryption := h.Get("X-Amz-Server-Side-Encryption")
	if s.cfg.OpaqueETags || err != nil || len(b) != md5.Size || encryption != "" && encryption != "AES256" {
		return digest, false
	}
	return [md5.Size]byte(b), true
}
