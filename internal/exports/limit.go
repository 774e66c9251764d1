package exports

import (
	"sync"
	"time"
)

// Limits apply to one client address, in one export, on one node. Zero is unlimited.
type Limits struct {
	Bandwidth  uint64 // bytes per second, read and written together
	Operations uint64 // requests per second
}

const (
	minBandwidth = 64 << 10
	burst        = 100 * time.Millisecond // the allowance that an idle client accumulates
	maxDebt      = time.Hour
)

// A Limiter enforces Limits. Requests are charged after they run, when their size is
// known, and the debt delays later ones. It is safe for concurrent use; nil is unlimited.
type Limiter struct {
	limits Limits

	mu                 sync.Mutex
	opsPaid, bytesPaid time.Time // when the charges so far are paid off
}

// Charge records requests and bytes, and returns how long the client must now pause.
// It does not block. Charge(0, 0) only returns the pause.
func (l *Limiter) Charge(ops, bytes int) time.Duration {
	if l == nil {
		return 0
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	now := time.Now()
	return max(0, charge(&l.opsPaid, now, ops, l.limits.Operations), charge(&l.bytesPaid, now, bytes, l.limits.Bandwidth))
}

func charge(paid *time.Time, now time.Time, n int, rate uint64) time.Duration {
	if rate == 0 {
		return 0
	}
	cost := float64(n) * float64(time.Second) / float64(rate)
	debt := time.Duration(min(float64(max(paid.Sub(now), -burst))+cost, float64(maxDebt)))
	*paid = now.Add(debt)
	return debt
}
