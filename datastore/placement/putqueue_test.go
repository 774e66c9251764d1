package placement

import (
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/internal/ioqueue"
)

// TestPutsTakeTurns floods a store of another node that needs 100 ms for each put. Only putLimit may be
// sent at a time, no put may fail, and another user's put must be among the next ones.
func TestPutsTakeTurns(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const took = 100 * time.Millisecond
		w := newWorld(t, 1, set(1, 1, 1))
		w.slow[1] = took
		p := w.place()
		put := func(uid uint32) {
			ctx, o := ioqueue.WithUser(bg, ioqueue.Client(uid)), Replicas(cluster.Replication{Copies: 1})
			if _, _, err := p.Place(ctx, 1, o, w.alloc, [][]byte{[]byte("data")}); err != nil {
				t.Error(err)
			}
		}
		var flood sync.WaitGroup
		defer flood.Wait()
		for range 5 * putLimit.Reads {
			flood.Go(func() { put(1) })
		}
		synctest.Wait()
		if q := p.PutQueues()[1]; q.Running != putLimit.Reads || q.Waiting != 4*putLimit.Reads {
			t.Errorf("the queue has %+v", q)
		}
		began := time.Now()
		put(2)
		if got := time.Since(began); got > 2*took {
			t.Errorf("another user's put took %v", got)
		}
	})
}
