package s3

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"math/rand/v2"
	"net/http"
	"net/url"
	"os"
	"slices"
	"strings"
	"time"
	"unicode"

	"github.com/minio/minio-go/v7"

	"github.com/hawserfs/hawser/internal/objstore"
	"github.com/hawserfs/hawser/internal/wait"
)

const (
	attempts     = 4
	firstBackoff = 100 * time.Millisecond // tripled after each attempt, plus up to as much jitter

	// An attempt that trickles ends after baseTimeout plus its payload at minRate.
	baseTimeout = time.Minute
	minRate     = 32 << 10 // bytes per second

	// slowAfter is how long an attempt must have run for its caller's deadline to count as the server's fault.
	slowAfter = 2 * time.Second
)

type request struct {
	op    objstore.Op
	key   string
	bytes int64         // of payload
	extra time.Duration // added to the timeout
	// optional means that the caller copes with a refusal, which is therefore not a fault of the remote.
	optional bool
}

// retry calls send until it succeeds, fails permanently or has used its attempts.
func (s *Store) retry(ctx context.Context, r request, send func(context.Context) error) error {
	backoff := wait.Backoff{First: firstBackoff, Max: time.Minute, Factor: 3}
	for n := 1; ; n++ {
		err := s.attempt(ctx, r, send)
		if err == nil {
			return nil
		}
		if delay := backoff.Next(); n == attempts || !errors.Is(err, objstore.ErrUnavailable) || !wait.Sleep(ctx, delay+rand.N(delay)) {
			return fmt.Errorf("%s %q: %w", r.op, "s3://"+s.cfg.Bucket+"/"+s.cfg.Prefix+r.key, err)
		}
	}
}

func (s *Store) attempt(parent context.Context, r request, send func(context.Context) error) error {
	ctx, cancel := context.WithTimeout(parent, baseTimeout+r.extra+time.Duration(r.bytes/minRate)*time.Second)
	defer cancel()
	start := time.Now()
	err := send(ctx)
	if err != nil {
		if ended := parent.Err(); ended == context.Canceled || ended != nil && time.Since(start) < slowAfter {
			return ended
		}
		err = s.classify(err)
	}
	if s.cfg.Observe != nil && (!r.optional || !errors.Is(err, objstore.ErrDenied)) {
		s.cfg.Observe(r.op, r.bytes, err)
	}
	return err
}

// transientCodes are the errors with a 4xx status that another attempt can avoid.
var transientCodes = []string{"RequestTimeout", "BadDigest", "IncompleteBody", "OperationAborted", "NoSuchUpload", "ConditionalRequestConflict"}

// classify wraps one of objstore's errors around the cause of a failure.
func (s *Store) classify(err error) error {
	if u, ok := errors.AsType[*url.Error](err); ok {
		err = u.Err
	}
	if r, ok := errors.AsType[minio.ErrorResponse](err); ok {
		return s.classifyResponse(r)
	}
	_, badCertificate := errors.AsType[*tls.CertificateVerificationError](err)
	switch {
	case errors.Is(err, objstore.ErrChanged) || errors.Is(err, objstore.ErrCorrupt) || errors.Is(err, objstore.ErrDenied):
		return err
	case badCertificate || errors.Is(err, http.ErrSchemeMismatch):
		return fmt.Errorf("%w: %v", objstore.ErrDenied, err)
	case errors.Is(err, os.ErrDeadlineExceeded) || errors.Is(err, context.DeadlineExceeded):
		return fmt.Errorf("%w: the server is too slow or does not respond: %w", objstore.ErrUnavailable, err)
	}
	return fmt.Errorf("%w: %s", objstore.ErrUnavailable, s.sanitize(err.Error()))
}

func (s *Store) classifyResponse(r minio.ErrorResponse) error {
	text := s.sanitize(r.Code + ": " + r.Message)
	switch status := r.StatusCode; {
	case r.Code == minio.NoSuchKey || r.Code == "NoSuchVersion":
		return objstore.ErrNotFound
	case r.Code == "InvalidObjectState":
		return objstore.ErrArchived
	case status == http.StatusPreconditionFailed || status == http.StatusRequestedRangeNotSatisfiable:
		return objstore.ErrChanged
	case status == http.StatusTooManyRequests || r.Code == "SlowDown":
		return fmt.Errorf("%w: the server is throttling requests (%s)", objstore.ErrUnavailable, text)
	case status < 300 || status >= 500 && status != http.StatusNotImplemented || status == http.StatusRequestTimeout || slices.Contains(transientCodes, r.Code):
		return fmt.Errorf("%w: %s", objstore.ErrUnavailable, text)
	case status < 400 && r.Region != "":
		return fmt.Errorf("%w: the bucket is in region %s", objstore.ErrDenied, s.sanitize(r.Region))
	}
	return fmt.Errorf("%w: %s", objstore.ErrDenied, text)
}

// sanitize makes a server's text short and printable. The server may have echoed the request.
func (s *Store) sanitize(text string) string {
	for _, secret := range []string{s.cfg.SessionToken, s.cfg.SecretKey, s.cfg.AccessKey} {
		if secret != "" {
			// A prefix also finds a token that the library has truncated.
			if before, _, found := strings.Cut(text, secret[:min(len(secret), 24)]); found {
				text = before + "[redacted]"
			}
		}
	}
	words := strings.FieldsFunc(text, func(r rune) bool { return !unicode.IsPrint(r) })
	return fmt.Sprintf("%.300s", strings.TrimSuffix(strings.Join(words, " "), "."))
}
