package group

import (
	"context"
	"sync"
	"sync/atomic"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/peer"
)

// HasLeader reports whether a node at one of addrs leads group id, as confirmed by a
// quorum during the call. The caller need not run a member of the group.
func HasLeader(ctx context.Context, e *peer.Endpoint, id cluster.GroupID, addrs []string) bool {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	var found atomic.Bool
	var wg sync.WaitGroup
	for _, addr := range addrs {
		wg.Go(func() {
			if r, err := e.Call(ctx, addr, peer.ServiceReadIndex, id, nil); err == nil {
				r.Release()
				found.Store(true)
				cancel()
			}
		})
	}
	wg.Wait()
	return found.Load()
}
