package oncrpc

import (
	"sync"
	"sync/atomic"
	"time"

	"github.com/hawserfs/hawser/internal/ioqueue"
	"github.com/hawserfs/hawser/nfsd/internal/places"
)

// callCost is what a call is charged beyond its bytes: the goroutine and the
// reply's first buffer.
const callCost = 4 << 10

// smallCall is the highest cost of a call that need not queue behind bulk writes.
const smallCall = callCost + readSize

// A budget limits the memory that the calls of a server, or of one client, use. Acquiring is one
// atomic operation while enough is free; otherwise callers wait in FIFO order. Small calls skip the
// queue, and a sixteenth of the bytes is reserved for them.
type budget struct {
	max    int64
	used   atomic.Int64
	wait   atomic.Int32 // the length of queue
	waited atomic.Int64 // the sum of the waits that have ended, in nanoseconds

	places *places.Pool // nil unless the budget is request memory

	mu    sync.Mutex
	queue []*claim
}

// A claim is a request that waits for n bytes.
type claim struct {
	n     int64
	ready chan struct{}
}

// acquire waits for n bytes, capped at the limit, and returns how many it took. It returns false
// if stop is closed first.
func (b *budget) acquire(n int, stop <-chan struct{}) (int, bool) {
	need := min(int64(n), b.limit(int64(n)))
	if (n <= smallCall || b.wait.Load() == 0) && b.take(need) {
		return int(need), true
	}
	began := time.Now()
	defer func() { b.waited.Add(int64(time.Since(began))) }()
	c := &claim{n: need, ready: make(chan struct{})}
	b.mu.Lock()
	b.wait.Add(1)
	b.queue = append(b.queue, c)
	b.grant()
	b.mu.Unlock()
	select {
	case <-c.ready:
		return int(need), true
	case <-stop:
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	for i, q := range b.queue {
		if q == c {
			b.queue = append(b.queue[:i], b.queue[i+1:]...)
			b.wait.Add(-1)
			b.grant()
			return 0, false
		}
	}
	// It was granted meanwhile.
	b.used.Add(-need)
	b.grant()
	return 0, false
}

// limit returns how many bytes may be in use after a claim of n.
func (b *budget) limit(n int64) int64 {
	if n <= smallCall {
		return b.max
	}
	return b.max - b.max/16
}

// waits describes the callers that wait and have waited.
func (b *budget) waits() ioqueue.Stats {
	return ioqueue.Stats{Waiting: int(b.wait.Load()), Waited: time.Duration(b.waited.Load())}
}

// halfUsed reports whether more than half of the bytes are in use.
func (b *budget) halfUsed() bool { return b.used.Load() > b.max/2 }

// take takes n bytes if they are available.
func (b *budget) take(n int64) bool {
	for {
		u := b.used.Load()
		if u+n > b.limit(n) {
			return false
		}
		if b.used.CompareAndSwap(u, u+n) {
			return true
		}
	}
}

// release gives back n bytes.
func (b *budget) release(n int) {
	b.used.Add(-int64(n))
	if b.wait.Load() == 0 {
		return
	}
	b.mu.Lock()
	b.grant()
	b.mu.Unlock()
}

// grant satisfies the queued claims in order. b.mu is held.
func (b *budget) grant() {
	for len(b.queue) > 0 && b.take(b.queue[0].n) {
		close(b.queue[0].ready)
		b.queue[0] = nil
		b.queue = b.queue[1:]
		b.wait.Add(-1)
	}
	if len(b.queue) == 0 {
		b.queue = nil
	}
}
