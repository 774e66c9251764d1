package s3

import (
	"crypto/md5"
	"crypto/sha256"
	"encoding/base64"
	"encoding/binary"
	"fmt"
	"hash/crc32"
	"net/http"
	"testing"

	"github.com/hawserfs/hawser/internal/objstore"
)

func TestDigest(t *testing.T) {
	multipart := fmt.Sprintf("%x-2", md5.Sum(fmt.Appendf(nil, "%s%s", md5.Sum([]byte(content[:3])), md5.Sum([]byte(content[3:])))))
	for name, c := range map[string]struct {
		etag, encryption string
		parts            map[string]int
		known            bool
	}{
		"plain":               {contentETag, "AES256", nil, true},
		"unequal parts":       {multipart, "", map[string]int{"1": 3, "2": 7}, true},
		"part number ignored": {multipart, "", map[string]int{"1": 10, "2": 10}, false},
		"part number refused": {multipart, "", nil, false},
		"KMS":                 {contentETag, "aws:kms", nil, false},
		"other suffix":        {contentETag + "-x", "", nil, false},
	} {
		withServer(t, func(w http.ResponseWriter, r *http.Request) {
			status, size := http.StatusOK, len(content)
			if part := r.URL.Query().Get("partNumber"); part != "" {
				if status, size = http.StatusPartialContent, c.parts[part]; size == 0 {
					status = http.StatusNotImplemented
				}
			}
			respond(status, "", "ETag: "+c.etag, fmt.Sprint("Content-Length: ", size), "X-Amz-Server-Side-Encryption: "+c.encryption)(w, r)
		}, func(t *testing.T, s *Store) {
			d, err := s.Digest(t.Context(), "key", c.etag)
			if err != nil || d.Known() != c.known {
				t.Fatalf("%s: got %+v, %v", name, d, err)
			}
			for data, want := range map[string]bool{content: true, "012345678x": !c.known} {
				if got := matches(d, data); got != want {
					t.Errorf("%s: %q matches: got %v, want %v", name, data, got, want)
				}
			}
		})
	}
}

// matches checks data in pieces that do not end with the parts.
func matches(d objstore.Digest, data string) bool {
	c := d.Check()
	c.Add([]byte(data[:2]))
	c.Add([]byte(data[2:]))
	return c.Matches()
}

func TestStoredChecksums(t *testing.T) {
	text := base64.StdEncoding.EncodeToString
	crc := func(data string) []byte {
		return binary.BigEndian.AppendUint32(nil, crc32.Checksum([]byte(data), crc32.MakeTable(crc32.Castagnoli)))
	}
	sha, composite := sha256.Sum256([]byte(content)), text(crc(string(crc(content[:3]))+string(crc(content[3:]))))
	for name, c := range map[string]struct {
		headers []string
		known   bool
	}{
		"SHA-256":                {[]string{"ETag: opaque", "X-Amz-Checksum-Sha256: " + text(sha[:])}, true},
		"CRC of the bytes":       {[]string{"ETag: opaque-2", "X-Amz-Checksum-Crc32c: " + text(crc(content)), "X-Amz-Checksum-Type: FULL_OBJECT"}, true},
		"CRC of the parts":       {[]string{"ETag: opaque-2", "X-Amz-Checksum-Crc32c: " + composite + "-2"}, true},
		"CRC without its suffix": {[]string{"ETag: opaque-2", "X-Amz-Checksum-Crc32c: " + composite}, false},
		"Google":                 {[]string{"ETag: opaque-2", "X-Goog-Hash: md5=x, crc32c=" + text(crc(content))}, true},
		"malformed":              {[]string{"ETag: opaque", "X-Amz-Checksum-Crc32: ?"}, false},
	} {
		withServer(t, func(w http.ResponseWriter, r *http.Request) {
			headers := c.headers
			if r.Header.Get("X-Amz-Checksum-Mode") != "ENABLED" {
				headers = headers[:1:1]
			}
			size := map[string]int{"": 10, "1": 3, "2": 7}[r.FormValue("partNumber")]
			respond(200, "", append(headers, fmt.Sprint("Content-Length: ", size))...)(w, r)
		}, func(t *testing.T, s *Store) {
			d, err := s.Digest(t.Context(), "key", c.headers[0][len("ETag: "):])
			if err != nil || !matches(d, content) || matches(d, "012345678x") == c.known {
				t.Errorf("%s: got %+v, %v, want a digest: %v", name, d, err, c.known)
			}
		})
	}
}
