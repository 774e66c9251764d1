package peer

import (
	"context"

	"golang.org/x/sync/semaphore"

	"github.com/hawserfs/hawser/cluster"
)

// A call occupies its connection until the reply arrives, even after its caller has given up. The calls
// for one store therefore get only a share of each bulk connection, so that a hung disk leaves room for
// the node's other disks. A share has three quarters of the calls and two thirds of the window.

type storeKey struct{}

// ForStore returns a context whose calls of ServiceBlob count against the share of a store.
func ForStore(ctx context.Context, id cluster.StoreID) context.Context {
	return context.WithValue(ctx, storeKey{}, id)
}

// A share bounds the calls for one store on one connection, and the bytes of their bodies.
type share struct{ calls, window *semaphore.Weighted }

// A charge is what a call holds of its connection, apart from its slot.
type charge struct {
	bytes int64  // of the window
	share *share // nil unless the call is for a store
}

// enterShare waits until the share of a call has room for a body of size bytes. The call holds nothing
// of the connection meanwhile.
func (c *clientConn) enterShare(ctx context.Context, size int) (charge, error) {
	held := charge{share: c.shareOf(ctx)}
	if size >= windowed {
		held.bytes = int64(size)
	}
	if held.share == nil {
		return held, nil
	}
	// The bytes come first, so that large calls that wait do not keep small calls out.
	if err := c.acquire(ctx, held.share.window, held.bytes); err != nil {
		return charge{}, err
	}
	if err := c.acquire(ctx, held.share.calls, 1); err != nil {
		held.share.window.Release(held.bytes)
		return charge{}, err
	}
	return held, nil
}

func (held charge) leaveShare() {
	if held.share != nil {
		held.share.calls.Release(1)
		held.share.window.Release(held.bytes)
	}
}

// shareOf returns the share of the store that ForStore has set, or nil.
func (c *clientConn) shareOf(ctx context.Context) *share {
	if !c.slot.bulk {
		return nil
	}
	id, ok := ctx.Value(storeKey{}).(cluster.StoreID)
	if !ok {
		return nil
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.shares[id] == nil {
		calls := int64(cap(c.free))
		c.shares[id] = &share{
			calls:  semaphore.NewWeighted(calls - calls/4),
			window: semaphore.NewWeighted(max(c.windowSize/3*2, MaxBody)),
		}
	}
	return c.shares[id]
}
