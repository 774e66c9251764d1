package s3

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"time"

	"github.com/hawserfs/hawser/internal/objstore"
	"github.com/hawserfs/hawser/internal/wait"
)

const (
	attempts     = 4
	firstBackoff = 100 * time.Millisecond // tripled after each attempt, plus up to as much jitter
	maxBackoff   = 5 * time.Second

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

// retry calls send until it succeeds, fails permanently, or has used both its attempts and the
// budget of the context's objstore.Transfer.
func (s *Store) retry(ctx context.Context, r request, send func(context.Context) error) error {
	backoff := wait.Backoff{First: firstBackoff, Max: maxBackoff, Factor: 3}
	transfer, began := objstore.TransferOf(ctx), time.Now()
	for n := 1; ; n++ {
		err := s.attempt(ctx, r, send)
		if err == nil {
			transfer.Advance(r.bytes)
			return nil
		}
		transient := errors.Is(err, objstore.ErrUnavailable)
		patient := transient && transfer.Fail(began, err) && !errors.Is(err, errUploadLost) && !s.closed.Load()
		again := transient && n < attempts || patient
		if delay := backoff.Next(); !again || !wait.Sleep(ctx, delay+rand.N(delay)) {
			return fmt.Errorf("%s %q: %w", r.op, "s3://"+s.cfg.Bucket+"/"+s.cfg.Prefix+r.key, err)
		}
	}
}

func (s *Store) attempt(parent context.Context, r request, send func(context.Context) error) error {
	ctx, cancel := context.WithTimeout(parent, baseTimeout+r.extra+time.Duration(r.bytes/minRate)*time.Second)
	defer cancel()
	start := time.Now()
	keys, err := s.keyring.prepare(ctx)
	if err == nil {
		err = send(ctx)
		if err != nil && mayBlameKeys(s.classify(r, err)) && s.keyring.replace(ctx, keys) { // keys can be revoked before their renewal is due
			err = send(ctx)
		}
	}
	if err != nil {
		if ended := parent.Err(); ended == context.Canceled || ended != nil && time.Since(start) < slowAfter {
			return ended
		}
		err = s.classify(r, err)
	}
	if s.cfg.Observe != nil && (!r.optional || !errors.Is(err, objstore.ErrDenied)) {
		s.cfg.Observe(r.op, r.bytes, err)
	}
	return err
}

// mayBlameKeys reports whether other keys could avoid a classified error.
func mayBlameKeys(err error) bool {
	return errors.Is(err, objstore.ErrDenied) || errors.Is(err, errStaleKeys)
}
