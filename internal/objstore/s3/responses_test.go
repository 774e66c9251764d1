package s3

import (
	"errors"
	"fmt"
	"net/http"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/hawserfs/hawser/internal/objstore"
)

// Nothing that a gateway says while its server is down may pass for a fact about the bucket.
func TestGatewayOutage(t *testing.T) {
	for name, gateway := range map[string]http.HandlerFunc{
		"text":     http.NotFound,
		"empty":    respond(404, ""),
		"HTML 404": respond(404, "<html><body>Not Found</body></html>"),
		"HTML 302": respond(302, "<html><body>Moved</body></html>", "Location: /maintenance"),
		"HTML 412": respond(412, "<html><body>Precondition Failed</body></html>"),
		"HTML 416": respond(416, "<html><body>Range Not Satisfiable</body></html>"),
		"HTML 200": func(w http.ResponseWriter, _ *http.Request) { fmt.Fprint(w, "<html><body>Maintenance</body></html>") },
	} {
		withServer(t, gateway, func(t *testing.T, s *Store) {
			ctx := t.Context()
			_, stat := s.Stat(ctx, "k")
			_, digest := s.Digest(ctx, "k", contentETag)
			_, list := s.List(ctx, "", objstore.Position{}, 1)
			_, put := objstore.PutBytes(ctx, s, "k", nil)
			for op, err := range map[string]error{
				"read": s.Read(ctx, "k", "", 0, make([]byte, 100)), "stat": stat, "digest": digest, "list": list, "put": put,
				"delete": s.Delete(ctx, "k"), "erase": s.Erase(ctx, "k"),
			} {
				if !errors.Is(err, objstore.ErrUnavailable) {
					t.Errorf("%s, %s: got %v, want ErrUnavailable", name, op, err)
				}
			}
		})
	}
}

// A gateway's refusal makes readers wait. The same status from the server itself is permanent.
func TestWhoRefuses(t *testing.T) {
	const page, id = "<html><body>No</body></html>", "X-Amz-Request-Id: 1"
	unavailable, denied, changed := objstore.ErrUnavailable, objstore.ErrDenied, objstore.ErrChanged
	for name, c := range map[string]struct {
		answer       http.HandlerFunc
		read, remove error
	}{
		"gateway's 401":      {respond(401, page), unavailable, denied},
		"gateway's 403":      {respond(403, page), unavailable, denied},
		"gateway's bare 403": {respond(403, ""), unavailable, denied},
		"gateway's 414":      {respond(414, page), denied, denied},
		"server's 307":       {failure(307, "TemporaryRedirect"), denied, denied},
		"server's 403":       {failure(403, "AccessDenied"), denied, denied},
		"server's bare 403":  {respond(403, "", id), denied, denied},
		"server's 412":       {failure(412, "PreconditionFailed"), changed, changed},
		"server's bare 412":  {respond(412, "", id), changed, changed},
		"server's plain 416": {respond(416, "invalid range"), changed, changed},
	} {
		withServer(t, func(w http.ResponseWriter, r *http.Request) {
			w.Header().Set("Location", "/other")
			c.answer(w, r)
		}, func(t *testing.T, s *Store) {
			_, stat := s.Stat(t.Context(), "k")
			read, remove := s.Read(t.Context(), "k", contentETag, 0, make([]byte, 10)), s.Delete(t.Context(), "k")
			if !errors.Is(read, c.read) || !errors.Is(stat, c.read) || !errors.Is(remove, c.remove) {
				t.Errorf("%s: read: %v; stat: %v; delete: %v; want %v, and %v for the deletion", name, read, stat, remove, c.read, c.remove)
			}
		})
	}
}

func TestStatTellsAMissingObjectFromAMissingBucket(t *testing.T) {
	for code, want := range map[string]error{"NoSuchKey": objstore.ErrNotFound, "NoSuchBucket": objstore.ErrDenied} {
		withServer(t, failure(404, code), func(t *testing.T, s *Store) {
			if _, err := s.Stat(t.Context(), "k"); !errors.Is(err, want) {
				t.Errorf("%s: got %v, want %v", code, err, want)
			}
		})
	}
}

func wantReadable(t *testing.T, s *Store) {
	if got, err := objstore.ReadAll(t.Context(), s, "k", 100); err != nil || string(got) != content {
		t.Errorf("got %q, %v, want the stored bytes", got, err)
	}
}

func TestOddHeadersAreIgnored(t *testing.T) {
	for _, header := range []string{"Expires: 0", "Last-Modified: today", "X-Amz-Restore: ?", "X-Amz-Tagging-Count: x", "X-Amz-Tagging: %", "X-Minio-Source-Mtime: 1"} {
		withServer(t, respond(200, content, header), wantReadable)
	}
}

func TestTranscodedObjectIsReadAsStored(t *testing.T) {
	for _, decompressed := range []http.HandlerFunc{
		respond(200, strings.Repeat("plain", 10000)),
		respond(200, "plain text, short", "X-Goog-Stored-Content-Encoding: gzip"),
	} {
		withServer(t, func(w http.ResponseWriter, r *http.Request) {
			if r.Header.Get("Accept-Encoding") == "gzip" {
				respond(200, content, "Content-Encoding: gzip")(w, r)
			} else {
				decompressed(w, r)
			}
		}, wantReadable)
	}
}

// A reader waits while the error is ErrUnavailable, so a fault that never passes must be another one.
func TestRepeatedWrongResponseIsPermanent(t *testing.T) {
	var n atomic.Int32
	for _, c := range []struct {
		off   int64
		fault http.HandlerFunc
		want  error
	}{
		{2, respond(200, content), objstore.ErrDenied},
		{0, respond(200, "0123X56789"), objstore.ErrCorrupt},
		{0, func(w http.ResponseWriter, r *http.Request) { respond(200, fmt.Sprintf("%10d", n.Add(1)))(w, r) }, objstore.ErrUnavailable},
	} {
		withServer(t, c.fault, func(t *testing.T, s *Store) {
			if err := s.Read(t.Context(), "k", contentETag, c.off, make([]byte, 10-c.off)); !errors.Is(err, c.want) {
				t.Errorf("got %v, want %v", err, c.want)
			}
		})
	}
}
