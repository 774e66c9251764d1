package peer

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/internal/wait"
)

// dialBackoff spaces the attempts to connect.
var dialBackoff = wait.Backoff{First: 50 * time.Millisecond, Max: time.Second}

// A connSlot holds a connection, and redials after it is lost.
type connSlot struct {
	cur  atomic.Pointer[clientConn]
	bulk bool // it is one of several that share the traffic

	mu       sync.Mutex
	dialing  chan struct{} // closed when the current dial ends; nil if there is none
	failures int
	retryAt  time.Time
	err      error
}

// Call calls service s of group g at addr and waits for the response. body is not copied, and is
// not used after Call returns. The context's deadline is sent with the call.
//
// The error is the handler's cluster.Errno or RemoteError, the context's error, or one that
// wraps ErrUnreachable (the call was not sent), ErrConnection (its outcome is unknown),
// ErrTooLarge or ErrClosed.
func (e *Endpoint) Call(ctx context.Context, addr string, s Service, g cluster.GroupID, head []byte, body ...[]byte) (*Response, error) {
	return e.CallUntil(ctx, nil, addr, s, g, head, body...)
}

// CallUntil is Call, but returns ErrStopped when stop is closed.
func (e *Endpoint) CallUntil(ctx context.Context, stop <-chan struct{}, addr string, s Service, g cluster.GroupID, head []byte, body ...[]byte) (*Response, error) {
	h, size, err := requestHeader(ctx, s, g, head, body)
	if err != nil {
		return nil, err
	}
	c, err := e.connection(ctx, stop, addr, e.slotFor(addr, s, size))
	if err != nil {
		return nil, err
	}
	return c.call(ctx, stop, &h, nil, head, body, size)
}

// requestHeader returns the header of a request, and the size of its body.
func requestHeader(ctx context.Context, s Service, g cluster.GroupID, head []byte, body [][]byte) (h header, size int, err error) {
	for _, b := range body {
		size += len(b)
	}
	if len(head) > MaxHead || size > MaxBody {
		return h, 0, fmt.Errorf("%w: %d + %d bytes", ErrTooLarge, len(head), size)
	}
	h = header{typ: frameRequest, service: s, group: uint32(g)}
	if deadline, ok := ctx.Deadline(); ok {
		h.timeout = timeoutMillis(deadline)
	}
	return h, size, nil
}

// connection returns the live connection of a slot for addr, and dials one if necessary.
func (e *Endpoint) connection(ctx context.Context, stop <-chan struct{}, addr string, slot *connSlot) (*clientConn, error) {
	if c := slot.cur.Load(); c != nil {
		return c, nil
	}
	slot.mu.Lock()
	if c := slot.cur.Load(); c != nil {
		slot.mu.Unlock()
		return c, nil
	}
	if slot.dialing == nil {
		if time.Now().Before(slot.retryAt) {
			err := slot.err
			slot.mu.Unlock()
			return nil, err
		}
		dialing := make(chan struct{})
		slot.dialing = dialing
		if !e.spawn(func() { e.connect(slot, addr, dialing) }) {
			slot.dialing = nil
			slot.mu.Unlock()
			return nil, ErrClosed
		}
	}
	dialing := slot.dialing
	slot.mu.Unlock()
	select {
	case <-dialing:
	case <-ctx.Done():
		return nil, ctx.Err()
	case <-stop:
		return nil, ErrStopped
	}
	if c := slot.cur.Load(); c != nil {
		return c, nil
	}
	slot.mu.Lock()
	err := slot.err
	slot.mu.Unlock()
	if err == nil {
		err = fmt.Errorf("%w: %s: connection closed immediately", ErrUnreachable, addr)
	}
	return nil, err
}

// connect dials a slot's connection. After a failure, calls return its error until the backoff
// ends.
func (e *Endpoint) connect(slot *connSlot, addr string, dialing chan struct{}) {
	slow := time.AfterFunc(e.cfg.PingInterval/4, func() { e.noteFailure(addr) })
	conn, a, err := e.dial(e.ctx, addr, useCalls, 0, nil)
	slow.Stop()
	if err != nil {
		e.noteFailure(addr)
	}
	var c *clientConn
	if err == nil {
		var ok bool
		if c, ok = newClientConn(e, slot, addr, conn, &a); !ok {
			err = ErrClosed
		}
	}
	slot.mu.Lock()
	defer slot.mu.Unlock()
	slot.dialing = nil
	if err != nil {
		if !errors.Is(err, ErrClosed) {
			err = fmt.Errorf("%w: %s: %w", ErrUnreachable, addr, err)
		}
		slot.err = err
		slot.retryAt = time.Now().Add(dialBackoff.Delay(slot.failures))
		slot.failures++
	} else {
		slot.failures, slot.err = 0, nil
		slot.cur.Store(c)
		if c.failure() != nil { // it failed before it was in its slot
			slot.cur.CompareAndSwap(c, nil)
		}
	}
	close(dialing)
}
