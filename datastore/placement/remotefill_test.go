package placement

import (
	"bytes"
	"context"
	"slices"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/datastore/blob"
)

// A lateWriter is a Client whose failed reads in place still write to dst a moment after they are
// cancelled, as a reply that has begun to arrive does. It counts the reads that need a copy.
type lateWriter struct {
	*world
	copied atomic.Int32
}

func (c *lateWriter) Get(ctx context.Context, addr string, id cluster.StoreID, k cluster.BlobKey, off, n uint32) (*blob.Buf, error) {
	c.copied.Add(1)
	return c.world.Get(ctx, addr, id, k, off, n)
}

func (c *lateWriter) GetInto(ctx context.Context, addr string, id cluster.StoreID, k cluster.BlobKey, off uint32, dst []byte) error {
	err := c.world.GetInto(ctx, addr, id, k, off, dst)
	if err != nil {
		time.Sleep(10 * time.Millisecond)
		clear(dst)
	}
	return err
}

// TestFillRemote checks that a read from another node needs no copy, and that the second store's
// bytes stay intact if the first one fails or is too slow.
func TestFillRemote(t *testing.T) {
	for name, c := range map[string]struct {
		fault  func(*world)
		copies int32
	}{
		"healthy": {func(*world) {}, 0},
		"corrupt": {func(w *world) { w.getErr[1] = cluster.ECORRUPT }, 1},
		"hung":    {func(w *world) { w.hang[1] = true }, 1},
	} {
		run(t, name, func(t *testing.T) {
			w := newWorld(t, 2, set(1, 2, 1, 2))
			placed, _ := w.mustPut(t, w.place())
			c.fault(w)
			client := &lateWriter{world: w}
			p := w.placeWith(Config{Client: client, Rand: func(int) int { return 0 }})
			dst := make([]byte, placed.Len)
			err := p.Fill(bg, 1, Coded{Blob: placed.Blob, Members: []cluster.StoreID{1, 2}}, 0, dst)
			time.Sleep(time.Second)
			synctest.Wait()
			if right := bytes.Equal(dst, slices.Concat(data...)); err != nil || !right || client.copied.Load() != c.copies {
				t.Errorf("got error %v, right bytes %v and %d copies, want %d", err, right, client.copied.Load(), c.copies)
			}
		})
	}
}

// TestHungLocalDiskDelaysNoRead reads blobs that have a copy or a shard on a disk of this node that
// hangs. The other stores must complete the read before the disk answers.
func TestHungLocalDiskDelaysNoRead(t *testing.T) {
	for name, put := range map[string]func(*testing.T, *world, []byte) Coded{
		"coded": func(t *testing.T, w *world, data []byte) Coded {
			w.sets = []SetInfo{codedSet(1, code42, 1, 2, 3, 4, 5, 6)}
			c, _ := w.putCoded(t, w.place(), code42, data)
			return c
		},
		"replicated": func(t *testing.T, w *world, _ []byte) Coded {
			w.sets = []SetInfo{set(1, 2, 1, 2)}
			placed, _ := w.mustPut(t, w.place())
			return Coded{Blob: placed.Blob, Members: []cluster.StoreID{1, 2}}
		},
	} {
		run(t, name, func(t *testing.T) {
			w, want := newWorld(t, 6), slices.Concat(data...)
			c := put(t, w, want)
			w.stuck, w.hang[1] = 1, true
			p := w.placeWith(Config{Client: w, Rand: func(int) int { return 0 }})
			dst, begin := make([]byte, len(want)), time.Now()
			err := p.Fill(bg, 1, c, 0, dst)
			if took := time.Since(begin); err != nil || !bytes.Equal(dst, want) || took > time.Second {
				t.Errorf("wrong bytes, error %v, or a wait of %v in simulated time", err, took)
			}
		})
	}
}
