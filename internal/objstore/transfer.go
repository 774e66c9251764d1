package objstore

import (
	"context"
	"errors"
	"sync"
	"time"
)

const (
	// TransferBudget is how long a request of a Transfer is retried while no request of it moves data.
	TransferBudget = 5 * time.Minute
	// cheapRestart is the size in bytes below which a Transfer prefers reporting an outage to waiting.
	cheapRestart = 32 << 20
)

// Patience says which failures a Transfer waits for.
type Patience int

const (
	// WaitForThrottling is for a transfer that a command may be waiting for. That command must learn of an outage soon.
	WaitForThrottling Patience = iota
	// WaitForOutages also waits for any other ErrUnavailable, once the transfer has been throttled or is costly to restart.
	WaitForOutages
)

// A Transfer is the series of requests with which a job moves one object. One failed request
// would waste the earlier ones, so a Store retries it for a time instead of a few attempts.
// The methods are safe for concurrent use, and accept nil.
type Transfer struct {
	patience Patience

	mu        sync.Mutex
	moved     int64 // bytes
	advanced  time.Time
	throttled bool
}

type transferKey struct{}

// WithTransfer returns a context whose requests form a new Transfer.
func WithTransfer(ctx context.Context, p Patience) context.Context {
	return context.WithValue(ctx, transferKey{}, &Transfer{patience: p})
}

// TransferOf returns the Transfer of a context, or nil.
func TransferOf(ctx context.Context) *Transfer {
	t, _ := ctx.Value(transferKey{}).(*Transfer)
	return t
}

// Advance records the payload of a successful request, which renews the budget of the others.
func (t *Transfer) Advance(bytes int64) {
	if t == nil || bytes == 0 {
		return
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	t.moved += bytes
	t.advanced = time.Now()
}

// Fail records an attempt that got ErrUnavailable, and reports whether the budget allows
// another one. The request's first attempt started at began.
func (t *Transfer) Fail(began time.Time, err error) (retry bool) {
	if t == nil {
		return false
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	throttled := errors.Is(err, ErrThrottled)
	t.throttled = t.throttled || throttled // a throttling server may also close the connection of an upload
	waitsForOutage := t.patience == WaitForOutages && (t.throttled || t.moved >= cheapRestart)
	return (throttled || waitsForOutage) && min(time.Since(began), time.Since(t.advanced)) < TransferBudget
}
