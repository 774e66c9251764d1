package s3

import (
	"context"
	"crypto/md5"
	"encoding/base64"
	"errors"
	"hash"
	"net/http"
	"strconv"
	"strings"

	"github.com/minio/minio-go/v7"

	"github.com/hawserfs/hawser/internal/objstore"
)

// checksumTypes are the checksums that an S3 server may have for an object, fastest first.
var checksumTypes = []minio.ChecksumType{minio.ChecksumCRC32C, minio.ChecksumCRC32, minio.ChecksumCRC64NVME, minio.ChecksumSHA1, minio.ChecksumSHA256}

// A checksum is one of the server's statements about an object's content.
type checksum struct {
	hash  func() hash.Hash
	sum   []byte
	parts int // 0 if sum covers the bytes of the whole object
}

// Digest implements objstore.Digester. It prefers a stored checksum to the ETag. For one that
// covers parts, it sends a request for each part, because their sizes can differ.
func (s *Store) Digest(ctx context.Context, key, etag string) (objstore.Digest, error) {
	o, err := s.head(ctx, key, minio.StatObjectOptions{Checksum: true}, true)
	if errors.Is(err, objstore.ErrDenied) { // the checksums of an encrypted object need more permissions
		o, err = s.head(ctx, key, minio.StatObjectOptions{}, false)
	}
	if err != nil {
		return objstore.Digest{}, err
	}
	if o.ETag != etag {
		return objstore.Digest{}, objstore.ErrChanged
	}
	d := objstore.Digest{Size: o.Size}
	c, ok := s.bestChecksum(etag, o.Headers)
	if ok && c.parts > 0 {
		d.Parts, err = s.partSizes(ctx, key, c.parts, o.Size)
		ok = d.Parts != nil
	}
	if ok {
		d.Hash, d.Sum = c.hash, c.sum
	}
	return d, err
}

func (s *Store) bestChecksum(etag string, h http.Header) (best checksum, ok bool) {
	all := storedChecksums(etag, h)
	text, parts, valid := cutParts(etag)
	// The ETag of a part that SeaweedFS has copied is not its MD5 digest, and nothing tells such parts from others.
	if sum, isDigest := s.digest(text, h); valid && isDigest && (parts == 0 || !isSeaweed(h)) {
		all = append(all, checksum{md5.New, sum[:], parts})
	}
	for _, c := range all {
		if !ok || best.parts > 0 && c.parts == 0 {
			best, ok = c, true
		}
	}
	return best, ok
}

// storedChecksums returns the well-formed checksums in the header of a response to HEAD.
func storedChecksums(etag string, h http.Header) (all []checksum) {
	add := func(t minio.ChecksumType, text string, parts int) {
		if sum, err := base64.StdEncoding.DecodeString(text); err == nil && len(sum) == t.RawByteLen() {
			all = append(all, checksum{t.Hasher, sum, parts})
		}
	}
	for field := range strings.SplitSeq(strings.Join(h.Values("X-Goog-Hash"), ","), ",") {
		if text, ok := strings.CutPrefix(strings.TrimSpace(field), "crc32c="); ok {
			add(minio.ChecksumCRC32C, text, 0)
		}
	}
	for _, t := range checksumTypes {
		text, parts, ok := cutParts(h.Get(t.Key()))
		// Some servers omit the suffix of a checksum that covers parts, so one without it must be known to cover the bytes.
		whole := !strings.Contains(etag, "-") || t == minio.ChecksumCRC64NVME || h.Get("X-Amz-Checksum-Type") == "FULL_OBJECT"
		if ok && (parts > 0 || whole) {
			add(t, text, parts)
		}
	}
	return all
}

// cutParts splits the suffix "-N" off the checksum of an upload in N parts.
func cutParts(text string) (sum string, parts int, ok bool) {
	sum, count, multipart := strings.Cut(text, "-")
	parts, _ = strconv.Atoi(count) // 0 for any other suffix
	return sum, parts, !multipart || parts > 0 && parts <= maxParts
}

// partSizes returns the sizes of an object's n parts, or nil if the server does not report them.
func (s *Store) partSizes(ctx context.Context, key string, n int, size int64) (parts []int64, _ error) {
	for i := 1; i <= n && size >= 0; i++ {
		o, err := s.head(ctx, key, minio.StatObjectOptions{PartNumber: i}, true)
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
