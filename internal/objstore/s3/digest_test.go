package s3

import (
	"crypto/md5"
	"fmt"
	"net/http"
	"strings"
	"testing"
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
			if err != nil || d.Known != c.known {
				t.Fatalf("%s: got %+v, %v", name, d, err)
			}
			for data, want := range map[string]bool{content: true, "012345678x": !c.known} {
				if got, err := d.Matches(strings.NewReader(data)); got != want || err != nil {
					t.Errorf("%s: %q matches: got %v, %v, want %v", name, data, got, err, want)
				}
			}
		})
	}
}
