// Package pace bounds how many bytes a second the jobs in the background move.
package pace

import (
	"context"
	"fmt"
	"sync"
	"time"

	"golang.org/x/time/rate"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/internal/wait"
)

// A Limit bounds a rate. What is taken may exceed what is there: the next one
// waits for it. Its methods may be called concurrently.
type Limit struct {
	rate int64 // bytes per second; 0: unbounded

	mu     sync.Mutex
	bucket *rate.Limiter
}

// New returns a limit of so many bytes a second; 0 or less: none.
func New(rate int64) *Limit { return &Limit{rate: rate} }

// burst is how much may be taken at once after a rest. It is short since clients wait
// meanwhile: with 100 ms, repair made the slowest of their reads a third slower still.
const burst = 10 * time.Millisecond

// Wait takes n bytes and blocks until the bytes taken earlier are paid for. It returns
// EAGAIN, and takes nothing, if that would be after ctx's deadline.
func (l *Limit) Wait(ctx context.Context, n int) error {
	delay, err := l.reserve(ctx, n)
	if err != nil {
		return err
	}
	wait.Sleep(ctx, delay)
	return ctx.Err()
}

func (l *Limit) reserve(ctx context.Context, n int) (delay time.Duration, err error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.rate <= 0 {
		return 0, nil
	}
	now, size := time.Now(), int(float64(l.rate)*burst.Seconds())
	if l.bucket == nil {
		l.bucket = rate.NewLimiter(rate.Limit(l.rate), size)
	}
	l.bucket.SetLimitAt(now, rate.Limit(l.rate))
	delay = l.bucket.ReserveN(now, 0).DelayFrom(now)
	if deadline, ok := ctx.Deadline(); ok && delay > 0 && now.Add(delay).After(deadline) {
		return 0, fmt.Errorf("deadline too close for the configured rate limit: %w", cluster.EAGAIN)
	}
	// A Limiter refuses more than its burst at once, and a blob is usually larger.
	l.bucket.SetBurstAt(now, max(size, n))
	l.bucket.ReserveN(now, n)
	l.bucket.SetBurstAt(now, size)
	return delay, nil
}
