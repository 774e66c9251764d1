package faulttest

import (
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/hawserfs/hawser/tools/lin"
)

// A wish is a byte-range lock, or a share reservation, that a client asks for.
type wish struct {
	first, last uint64 // bytes; for a share reservation, both are the number of its file
	exclusive   bool
	share       bool
}

func (a wish) conflicts(b wish) bool {
	return a.share == b.share && (a.exclusive || b.exclusive) && a.first <= b.last && b.first <= a.last
}

// A lockRequest follows a wish from its call to its release.
type lockRequest struct {
	wish
	by      *life
	process uint32    // 0 or 1
	began   int64     // on the history's clock
	ended   int64     // when it was refused or released; 0 while the server may hold it
	granted time.Time // zero unless the client relies on it now
}

func (r *lockRequest) String() string { return fmt.Sprintf("%+v of %s", r.wish, r.by) }

// A lockBook has what the lockers have asked for, and checks the answers.
type lockBook struct {
	history *history

	mu       sync.Mutex
	requests []*lockRequest
	counter  lin.Token // the value that the last holder of the lock has written
	writer   *life     // is writing the counter; may be nil
	// inDoubt has the values that a failed write may leave at any time: its own, and the one before.
	inDoubt []lin.Token
	unknown bool // a holder whose lease has expired has been overtaken in its write
}

// ask records that a request is about to be sent.
func (b *lockBook) ask(by *life, w wish, process uint32) *lockRequest {
	b.mu.Lock()
	defer b.mu.Unlock()
	r := &lockRequest{wish: w, by: by, process: process, began: b.history.now()}
	b.requests = append(b.requests, r)
	return r
}

// grant checks that no other client relies on a conflicting lock.
func (b *lockBook) grant(r *lockRequest) {
	b.mu.Lock()
	defer b.mu.Unlock()
	for _, other := range b.requests {
		if !other.granted.IsZero() && other.by != r.by && other.conflicts(r.wish) && other.by.leased() {
			r.by.violate("mutual exclusion is broken: it is granted %+v, but %s has been held for %v", r.wish, other, time.Since(other.granted))
		}
	}
	r.granted = time.Now()
}

// reliedOn returns the matching locks that clients rely on now.
func (b *lockBook) reliedOn(match func(*lockRequest) bool) []*lockRequest {
	b.mu.Lock()
	defer b.mu.Unlock()
	return slices.DeleteFunc(slices.Clone(b.requests), func(r *lockRequest) bool { return r.granted.IsZero() || !r.by.leased() || !match(r) })
}

// refuse checks that another client may have had a conflicting lock during the request. Otherwise a
// lock has outlived its release. The manual allows spurious refusals of share reservations.
func (b *lockBook) refuse(r *lockRequest) {
	b.mu.Lock()
	defer b.mu.Unlock()
	explains := func(other *lockRequest) bool {
		return other.by != r.by && other.conflicts(r.wish) && (other.ended == 0 || other.ended > r.began)
	}
	if !r.share && !slices.ContainsFunc(b.requests, explains) {
		r.by.violate("it is refused %+v, although nobody holds a conflicting lock", r.wish)
	}
	r.ended = b.history.now()
}

// giveUp records that the client no longer relies on a lock.
func (b *lockBook) giveUp(r *lockRequest) {
	b.mu.Lock()
	defer b.mu.Unlock()
	r.granted = time.Time{}
}

// released records that the server has confirmed the release of a lock.
func (b *lockBook) released(r *lockRequest) {
	b.mu.Lock()
	defer b.mu.Unlock()
	r.ended = b.history.now()
}

// giveUpAll ends a client's life. The server may keep its locks for some time.
func (b *lockBook) giveUpAll(by *life) {
	b.mu.Lock()
	defer b.mu.Unlock()
	for _, r := range b.requests {
		if r.by == by {
			r.granted = time.Time{}
		}
	}
}

// checkCounter checks the value that a holder of the counter's lock has read.
func (b *lockBook) checkCounter(by *life, got lin.Token) {
	b.mu.Lock()
	defer b.mu.Unlock()
	expired := b.writer != nil && !b.writer.leased()
	if got != b.counter && !slices.Contains(b.inDoubt, got) && !b.unknown && !expired {
		by.violate("the counter under the lock is %d, but its last holder has left %d", got, b.counter)
	}
}

// writingCounter records that a write of the counter begins.
func (b *lockBook) writingCounter(by *life) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.unknown = b.unknown || b.writer != nil
	b.writer = by
}

// wroteCounter records the outcome of a write of the counter.
func (b *lockBook) wroteCounter(value lin.Token, err error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if err != nil {
		b.inDoubt = append(b.inDoubt, value-1, value)
	}
	b.counter, b.writer = value, nil
}
