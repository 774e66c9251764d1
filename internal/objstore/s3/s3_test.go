package s3

import (
	"crypto/md5"
	"encoding/pem"
	"errors"
	"fmt"
	"io"
	"log"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hawserfs/hawser/internal/objstore"
	"github.com/hawserfs/hawser/internal/testutil/memnet"
)

const content, token = "0123456789", "a-session-token"

var contentETag = fmt.Sprintf("%x", md5.Sum([]byte(content)))

// withServer runs test on a fake clock, with a store whose requests h serves in memory.
func withServer(t *testing.T, h http.HandlerFunc, test func(*testing.T, *Store)) {
	synctest.Test(t, func(t *testing.T) {
		var network memnet.Network
		l, err := network.Listen("127.0.0.1:1")
		if err != nil {
			t.Fatal(err)
		}
		server := &http.Server{Handler: h}
		go server.Serve(l)
		defer server.Close()
		s, err := New(Config{Endpoint: "http://127.0.0.1:1", Bucket: "bucket", AccessKey: "access-key", SecretKey: "secret-key", SessionToken: token, Dial: network.Dial})
		if err != nil {
			t.Fatal(err)
		}
		defer s.Close()
		test(t, s)
	})
}

func respond(status int, body string, headers ...string) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		io.Copy(io.Discard, r.Body)
		w.Header().Set("ETag", `"`+contentETag+`"`)
		w.Header().Set("Last-Modified", time.Now().UTC().Format(http.TimeFormat))
		for _, h := range headers {
			name, value, _ := strings.Cut(h, ": ")
			w.Header().Set(name, value)
		}
		w.WriteHeader(status)
		io.WriteString(w, body)
	}
}

func failure(status int, code string) http.HandlerFunc {
	return respond(status, "<Error><Code>"+code+"</Code><Message>about\n"+token+"</Message></Error>")
}

// TestCreateCopesWithRefusals checks that Create repeats a request that met a concurrent one, and
// drops its condition only for a server that refuses it.
func TestCreateCopesWithRefusals(t *testing.T) {
	for _, c := range []struct {
		first     http.HandlerFunc
		condition string // of the second request
	}{
		{failure(409, "ConditionalRequestConflict"), "*"},
		{failure(501, "NotImplemented"), ""},
	} {
		var requests atomic.Int32
		withServer(t, func(w http.ResponseWriter, r *http.Request) {
			reply, want := c.first, "*"
			if requests.Add(1) > 1 {
				reply, want = respond(200, ""), c.condition
			}
			if got := r.Header.Get("If-None-Match"); got != want {
				t.Errorf("got the condition %q, want %q", got, want)
			}
			reply(w, r)
		}, func(t *testing.T, s *Store) {
			if err := s.Create(t.Context(), "k", []byte(content)); err != nil || requests.Load() != 2 {
				t.Errorf("got %v after %d requests", err, requests.Load())
			}
		})
	}
}

// trickle sends a byte at a time.
func trickle(pause time.Duration) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		respond(200, "", "Content-Length: 10")(w, r)
		for i := range content {
			io.WriteString(w, content[i:i+1])
			w.(http.Flusher).Flush()
			select {
			case <-time.After(pause):
			case <-r.Context().Done():
				return
			}
		}
	}
}

func TestReadFaults(t *testing.T) {
	for name, c := range map[string]struct {
		off   int64
		fault http.HandlerFunc
		want  error
		cause string
	}{
		"short body":       {2, respond(206, "234", "Content-Range: bytes 2-9/10", "Content-Length: 8"), objstore.ErrUnavailable, "short response"},
		"shifted range":    {2, respond(206, "123456789", "Content-Range: bytes 1-9/10"), objstore.ErrUnavailable, "wrong range"},
		"gateway's 404":    {2, http.NotFound, objstore.ErrUnavailable, "does not come from an S3 server"},
		"gateway's page":   {2, respond(200, "<html>maintenance</html>", `ETag: "page"`), objstore.ErrUnavailable, "does not come from an S3 server"},
		"throttled":        {2, failure(503, "SlowDown"), objstore.ErrUnavailable, "throttling"},
		"server error":     {2, failure(500, "InternalError"), objstore.ErrUnavailable, "InternalError"},
		"stalled":          {0, trickle(time.Hour), objstore.ErrUnavailable, "i/o timeout"},
		"trickling":        {0, trickle(10 * time.Second), objstore.ErrUnavailable, "too slow"},
		"ignored If-Match": {2, respond(206, "cdefghij", "Content-Range: bytes 2-9/10", `ETag: "new"`), objstore.ErrChanged, ""},
		"archived":         {2, failure(403, "InvalidObjectState"), objstore.ErrArchived, ""},
		"no bucket":        {2, failure(404, "NoSuchBucket"), objstore.ErrDenied, "NoSuchBucket"},
		"redirect":         {2, respond(301, "", "Location: /other", "X-Amz-Bucket-Region: eu-1"), objstore.ErrDenied, "region eu-1"},
	} {
		t.Run(name, func(t *testing.T) {
			var requests atomic.Int32
			withServer(t, func(w http.ResponseWriter, r *http.Request) {
				if requests.Add(1) < 2*attempts {
					c.fault(w, r)
					return
				}
				respond(206, content[c.off:], fmt.Sprintf("Content-Range: bytes %d-9/10", c.off))(w, r)
			}, func(t *testing.T, s *Store) {
				p := make([]byte, 10-c.off)
				err := s.Read(t.Context(), "k", contentETag, c.off, p)
				if !errors.Is(err, c.want) || !strings.Contains(err.Error(), c.cause) || strings.Contains(err.Error(), token) {
					t.Fatalf("got %v, want %v with %q and without the token", err, c.want, c.cause)
				}
				if c.want != objstore.ErrUnavailable {
					if n := requests.Load(); n != 1 {
						t.Errorf("a permanent error took %d requests", n)
					}
				} else if err := s.Read(t.Context(), "k", contentETag, c.off, p); err != nil || string(p) != content[c.off:] {
					t.Errorf("with a good last attempt: %q, %v", p, err)
				}
			})
		})
	}
}

func TestKMSETagIsNoDigest(t *testing.T) {
	withServer(t, respond(200, "abc", "X-Amz-Server-Side-Encryption: aws:kms"), func(t *testing.T, s *Store) {
		if err := s.Read(t.Context(), "k", contentETag, 0, make([]byte, 3)); err != nil {
			t.Error(err)
		}
	})
}

func TestFailedCompletionAborts(t *testing.T) {
	var aborted atomic.Bool
	withServer(t, func(w http.ResponseWriter, r *http.Request) {
		switch {
		case r.URL.Query().Has("uploads"):
			respond(200, "<InitiateMultipartUploadResult><UploadId>1</UploadId></InitiateMultipartUploadResult>")(w, r)
		case r.Method == http.MethodPut && r.Header.Get("Content-MD5") != "":
			respond(200, "")(w, r)
		case r.Method == http.MethodPost:
			failure(200, "InternalError")(w, r)
		default:
			aborted.Store(r.Method == http.MethodDelete)
			w.WriteHeader(http.StatusNoContent)
		}
	}, func(t *testing.T, s *Store) {
		if _, err := s.putMultipart(t.Context(), "k", strings.NewReader(content), 10); !strings.Contains(fmt.Sprint(err), "InternalError") || !aborted.Load() {
			t.Errorf("got %v, aborted: %v", err, aborted.Load())
		}
	})
}

func TestPartLimits(t *testing.T) {
	for _, size := range []int64{minPart + 1, minPart * maxParts, minPart*maxParts + 1, maxObject} {
		if part := partSizeFor(size); part < 5<<20 || part > 5<<30 || part*10_000 < size {
			t.Errorf("an object of %d bytes has parts of %d", size, part)
		}
	}
}

func TestCA(t *testing.T) {
	server := httptest.NewUnstartedServer(respond(200, content))
	server.Config.ErrorLog = log.New(io.Discard, "", 0)
	server.StartTLS()
	defer server.Close()
	ca := pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: server.Certificate().Raw})
	for ca, want := range map[string]error{string(ca): nil, "": objstore.ErrDenied} {
		s, err := New(Config{Endpoint: server.URL, Bucket: "bucket", CA: ca})
		if err != nil {
			t.Fatal(err)
		}
		if _, err := s.Stat(t.Context(), "k"); !errors.Is(err, want) {
			t.Errorf("got %v, want %v", err, want)
		}
		s.Close()
	}
}

func TestParseEndpoint(t *testing.T) {
	for _, text := range []string{"", "localhost:9000", "http://", "http://user:hidden@localhost", "http://localhost/bucket", "http://localhost?a"} {
		if _, err := ParseEndpoint(text); err == nil || strings.Contains(err.Error(), "hidden") {
			t.Errorf("%q: got %v", text, err)
		}
	}
}
