package wait

import (
	"cmp"
	"context"
	"time"
)

// A Backoff is a sequence of growing delays, for retries and for polling. The first delay is
// First. Each later one is Factor times the previous, but at most Max.
//
// Next and Sleep advance through the sequence and are not safe for concurrent use. A caller
// that counts its own attempts uses Delay instead.
type Backoff struct {
	First, Max time.Duration
	Factor     int // 0 means 2

	used int // delays since the last Reset
}

// Delay returns the delay that follows n earlier ones.
func (b Backoff) Delay(n int) time.Duration {
	d := b.First
	for ; n > 0 && d != b.Max; n-- {
		d = min(d*time.Duration(cmp.Or(b.Factor, 2)), b.Max)
	}
	return d
}

// Next returns the next delay.
func (b *Backoff) Next() time.Duration {
	b.used++
	return b.Delay(b.used - 1)
}

// Sleep waits for the next delay. It returns false if ctx ends first.
func (b *Backoff) Sleep(ctx context.Context) bool { return Sleep(ctx, b.Next()) }

// Reset makes First the next delay.
func (b *Backoff) Reset() { b.used = 0 }
