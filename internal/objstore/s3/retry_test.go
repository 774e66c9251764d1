package s3

import (
	"context"
	"errors"
	"net/http"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/hawserfs/hawser/internal/objstore"
)

// multipart answers the requests of an upload in parts. It passes those for a part, and the completion, to handlers.
func multipart(part, complete http.HandlerFunc) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		switch {
		case r.URL.Query().Has("uploads"):
			respond(200, "<InitiateMultipartUploadResult><UploadId>1</UploadId></InitiateMultipartUploadResult>")(w, r)
		case r.Method == http.MethodPut:
			part(w, r)
		case r.Method == http.MethodPost:
			complete(w, r)
		case r.Method == http.MethodGet:
			failure(500, "InternalError")(w, r)
		default:
			w.WriteHeader(http.StatusNoContent)
		}
	}
}

var completed = respond(200, `<CompleteMultipartUploadResult><Bucket>bucket</Bucket><ETag>"a-1"</ETag></CompleteMultipartUploadResult>`)

// TestBudgetOfATransfer fails the part of an upload for a while. The upload must wait only for
// the faults that its transfer allows, within the budget, and must report each failed attempt.
func TestBudgetOfATransfer(t *testing.T) {
	const brief, budget, prompt = 2 * time.Minute, objstore.TransferBudget, 3 * time.Second
	throttled, down := failure(503, "SlowDown"), failure(502, "BadGateway")
	transfer := func(p objstore.Patience, moved int64) context.Context {
		ctx := objstore.WithTransfer(context.Background(), p)
		objstore.TransferOf(ctx).Advance(moved)
		return ctx
	}
	for name, c := range map[string]struct {
		patience     objstore.Patience
		moved        int64
		fault        http.HandlerFunc
		lasts, limit time.Duration // the upload succeeds if the fault ends before the limit
	}{
		"throttling":                 {objstore.WaitForThrottling, 0, throttled, brief, budget},
		"endless throttling":         {objstore.WaitForOutages, 0, throttled, time.Hour, budget + 2*maxBackoff},
		"outage in a large transfer": {objstore.WaitForOutages, minPart, down, brief, budget},
		"outage at the start":        {objstore.WaitForOutages, 0, down, brief, prompt},
		"outage under a command":     {objstore.WaitForThrottling, minPart, down, brief, prompt},
		"lost upload":                {objstore.WaitForOutages, minPart, failure(404, "NoSuchUpload"), brief, prompt},
		"refusal":                    {objstore.WaitForOutages, minPart, failure(403, "AccessDenied"), brief, prompt},
	} {
		var began time.Time
		var failed, observed atomic.Int32
		withServer(t, multipart(func(w http.ResponseWriter, r *http.Request) {
			if time.Since(began) >= c.lasts {
				respond(200, "")(w, r)
				return
			}
			failed.Add(1)
			c.fault(w, r)
		}, completed), func(t *testing.T, s *Store) {
			began = time.Now()
			s.cfg.Observe = func(_ objstore.Op, _ int64, err error) {
				if err != nil {
					observed.Add(1)
				}
			}
			_, err := s.putMultipart(transfer(c.patience, c.moved), "k", strings.NewReader(content), 10)
			if (err == nil) != (c.lasts < c.limit) || time.Since(began) > c.limit || observed.Load() != failed.Load() {
				t.Errorf("%s: got %v after %v, with %d of %d failures observed",
					name, err, time.Since(began), observed.Load(), failed.Load())
			}
		})
	}
}

// TestWhatEndsTheWait throttles a read permanently. It must fail at once outside a transfer, wait
// while other requests of its transfer move data, and stop waiting when the settings are replaced.
func TestWhatEndsTheWait(t *testing.T) {
	withServer(t, func(w http.ResponseWriter, r *http.Request) {
		if strings.HasSuffix(r.URL.Path, "/throttled") {
			failure(503, "SlowDown")(w, r)
			return
		}
		respond(200, content)(w, r)
	}, func(t *testing.T, s *Store) {
		read := func(ctx context.Context, key string) error { return s.Read(ctx, key, contentETag, 0, make([]byte, 10)) }
		began := time.Now()
		if err := read(t.Context(), "throttled"); !errors.Is(err, objstore.ErrThrottled) || time.Since(began) > 3*time.Second {
			t.Errorf("a client's read: got %v after %v", err, time.Since(began))
		}
		ctx, result := objstore.WithTransfer(t.Context(), objstore.WaitForThrottling), make(chan error, 1)
		go func() { result <- read(ctx, "throttled") }()
		for range 3 {
			time.Sleep(objstore.TransferBudget / 2)
			if err := read(ctx, "other"); err != nil || len(result) > 0 {
				t.Fatalf("got %v, or the throttled read has ended despite progress", err)
			}
		}
		s.Close()
		closed := time.Now()
		if err := <-result; !errors.Is(err, objstore.ErrThrottled) || time.Since(closed) > 2*maxBackoff {
			t.Errorf("got %v, %v after Close", err, time.Since(closed))
		}
	})
}

// TestSilentCompletion lets a server join the parts for ten minutes without sending a byte, and
// fail its listings meanwhile. The upload must succeed, and the failures must be observed.
func TestSilentCompletion(t *testing.T) {
	withServer(t, multipart(respond(200, ""), func(w http.ResponseWriter, r *http.Request) {
		time.Sleep(10 * time.Minute)
		completed(w, r)
	}), func(t *testing.T, s *Store) {
		var failedLists atomic.Int32
		s.cfg.Observe = func(op objstore.Op, _ int64, err error) {
			if op == objstore.OpList && err != nil {
				failedLists.Add(1)
			}
		}
		etag, err := s.putMultipart(t.Context(), "k", strings.NewReader(content), 10)
		if err != nil || etag != "a-1" || failedLists.Load() < 3 {
			t.Errorf("got %q, %v and %d failed listings", etag, err, failedLists.Load())
		}
	})
}
