package diskcache

import (
	"sync"
	"time"
)

const (
	maxFailures = 3
	retryAfter  = 30 * time.Second
	// forgetAfter ends the report of an activity that nobody has tried again, as on an idle node.
	forgetAfter = 5 * time.Minute
)

// A breaker suspends an activity for retryAfter once it has failed maxFailures times in a row.
type breaker struct {
	report func(error) // called with the cause of a suspension, and with nil on recovery

	mu       sync.Mutex
	failures int
	until    time.Time
	forget   *time.Timer // nil before the first failure
}

func (b *breaker) suspended() bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.failures >= maxFailures && time.Now().Before(b.until)
}

func (b *breaker) record(err error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if err == nil {
		if b.failures >= maxFailures {
			b.report(nil)
		}
		b.failures = 0
		return
	}
	b.until = time.Now().Add(retryAfter)
	if b.forget == nil {
		b.forget = time.AfterFunc(forgetAfter, func() { b.record(nil) })
	}
	b.forget.Reset(forgetAfter)
	if b.failures++; b.failures == maxFailures {
		b.report(err)
	}
}
