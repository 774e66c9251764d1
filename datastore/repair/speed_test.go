package repair

import (
	"context"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hawserfs/hawser/cluster"
)

// TestNextMove: when a move is done, the next one begins, without waiting for the
// next time at which the leader looks.
func TestNextMove(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t, fiveStores, "1: 1 2 3\n2: 1 3 4\n3: 2 3 4", 3)
		w.store(3).Lost, w.store(3).Up = true, false
		w.hang = make(chan struct{})
		r := w.runner()
		w.lookUntil(r, func(s Status) bool { return s.Totals.Begun > 0 })
		ctx, cancel := context.WithCancel(bg)
		var wg sync.WaitGroup
		wg.Go(func() { r.Run(ctx, func() bool { return true }, time.Hour) })
		defer wg.Wait()
		defer cancel()
		synctest.Wait() // it has looked, and will in an hour
		close(w.hang)
		synctest.Wait()
		if s := r.Status(); s.Totals.Done < 3 {
			t.Fatalf("%+v", s)
		}
	})
}

// pulling counts pulls, which wait until they may go on.
type pulling struct {
	*world
	len   uint32 // of each blob
	mu    sync.Mutex
	under int
}

func (p *pulling) Blobs(set cluster.ReplicaSetID, after cluster.BlobID, n int) []Blob {
	list := p.world.Blobs(set, after, n)
	for i := range list {
		list[i].Len = p.len
	}
	return list
}

func (p *pulling) Pull(ctx context.Context, _ cluster.StoreID, _ Blob, _ Set, _ []cluster.StoreID) (bool, error) {
	p.mu.Lock()
	p.under++
	p.mu.Unlock()
	return true, p.arrive(ctx)
}

// TestPullsAtATime: of small blobs a move has more under way than of large ones.
func TestPullsAtATime(t *testing.T) {
	for _, c := range []struct {
		len  uint32
		want int
	}{{cluster.MaxBlob, 3}, {cluster.MaxBlob/4 + 1, 11}, {cluster.MaxBlob / 4, 12}, {1, 12}} {
		synctest.Test(t, func(t *testing.T) {
			w := newWorld(t, fiveStores, "1: 1 2 3", 40)
			w.hang = make(chan struct{})
			p := &pulling{world: w, len: c.len}
			m := mover{volume: p, stores: p, pulls: 3}
			var wg sync.WaitGroup
			wg.Go(func() {
				var progress Progress
				if err := m.fill(bg, w.sets[0], 0, 4, &progress); err != nil || progress.CopiedBlobs.Load() != 40 {
					t.Errorf("%v, %d copied", err, progress.CopiedBlobs.Load())
				}
			})
			synctest.Wait()
			if p.under != c.want {
				t.Errorf("%d bytes each: %d pulls under way, want %d", c.len, p.under, c.want)
			}
			close(w.hang)
			wg.Wait()
		})
	}
}
