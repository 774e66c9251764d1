package failover

import "context"

// awaitLease implements vfs.Config.AwaitLease. leased is closed once the node has its serving
// lease. A takeover makes the front-end obsolete before the lease is renewed, so the lease
// must be checked first.
func (f *FrontEnd) awaitLease(ctx context.Context, leased <-chan struct{}) bool {
	select {
	case <-leased:
	case <-f.obsolete:
	case <-f.ctx.Done():
	case <-ctx.Done():
	}
	return isClosed(leased) && !isClosed(f.obsolete)
}

func isClosed(c <-chan struct{}) bool {
	select {
	case <-c:
		return true
	default:
		return false
	}
}
