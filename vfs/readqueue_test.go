package vfs_test

import (
	"bytes"
	"context"
	"errors"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/cluster/fsm/volume"
	"github.com/hawserfs/hawser/datastore/placement"
	"github.com/hawserfs/hawser/internal/ioqueue"
	"github.com/hawserfs/hawser/internal/testutil/bubble"
	"github.com/hawserfs/hawser/internal/testutil/objtest"
	"github.com/hawserfs/hawser/vfs"
	"github.com/hawserfs/hawser/vfs/blobcache"
)

const storeDepth = 64 // loads from one store at a time

// A heldStore is a store whose loads of replicas wait until they receive from pass.
type heldStore struct {
	vfs.BlobReader
	pass chan struct{}

	mu    sync.Mutex
	users []ioqueue.User // of the loads that have started
	bytes int
}

func (h *heldStore) FillFrom(ctx context.Context, source cluster.StoreID, g cluster.GroupID, c placement.Coded, off uint32, dst []byte) error {
	if !c.Code.IsZero() {
		return h.BlobReader.FillFrom(ctx, source, g, c, off, dst)
	}
	h.mu.Lock()
	h.users, h.bytes = append(h.users, ioqueue.UserOf(ctx)), h.bytes+len(dst)
	h.mu.Unlock()
	<-h.pass
	return h.BlobReader.FillFrom(ctx, source, g, c, off, dst)
}

// heldEnv returns an env without read-ahead on a heldStore.
func heldEnv(t *testing.T, lower blobcache.Tier) (*env, *heldStore) {
	h := &heldStore{pass: make(chan struct{})}
	return newEnv(t, strict, func(c *vfs.Config) {
		h.BlobReader, c.Blobs, c.ReadAhead, c.DiskCache = c.Blobs, h, -1, lower
		c.AllDisksSlow = true
	}), h
}

// flood starts a read of a user for each block of data, and returns when they all wait. A read may
// fail only with EAGAIN, which refused counts.
func (e *env) flood(uid uint32, f vfs.File, data []byte, block int) (readers *sync.WaitGroup, refused *atomic.Int32) {
	readers, refused = new(sync.WaitGroup), new(atomic.Int32)
	for off := 0; off < len(data); off += block {
		readers.Go(func() {
			d, err := e.Read(vfs.NewRequest(e.Context(), vfs.Cred{UID: uid}), f, uint64(off), block)
			if errors.Is(err, cluster.EAGAIN) {
				refused.Add(1)
				return
			}
			if err != nil || !bytes.Equal(bytes.Join(d.Bufs, nil), data[off:off+block]) {
				e.Errorf("the read at %d has wrong bytes, or the error %v", off, err)
				return
			}
			d.Release()
		})
	}
	synctest.Wait()
	return readers, refused
}

func (e *env) wantQueue(s vfs.Source, running, waiting int) {
	e.Helper()
	synctest.Wait()
	if q := e.ReadQueues()[s]; q.Running != running || q.Waiting != waiting {
		e.Errorf("the queue of %v has %+v, want %d running and %d waiting", s, q, running, waiting)
	}
}

// TestColdReadsTakeTurns floods a store with small reads of one user. Only a bounded number may start,
// and the read of another user must be among the next two.
func TestColdReadsTakeTurns(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		const reads, block = 256, 4 << 10
		e, store := heldEnv(t, nil)
		f, data := e.randomFile("f", reads*block, 1<<20)
		other, otherData := e.randomFile("other", 8*block, 8*block)
		crowd, _ := e.flood(1, f, data, block)
		victim, _ := e.flood(2, other, otherData, 8*block)
		source := vfs.Source{Kind: vfs.FromStore, ID: 1}
		e.wantQueue(source, storeDepth, reads+1-storeDepth)
		for range 2 {
			store.pass <- struct{}{}
			synctest.Wait()
		}
		if n := len(store.users); n != storeDepth+2 || store.users[n-1] != ioqueue.Client(2) {
			t.Errorf("%d loads have started, the last for %+v; want %d, and the second user", n, store.users[n-1], storeDepth+2)
		}
		close(store.pass)
		crowd.Wait()
		victim.Wait()
		e.wantQueue(source, 0, 0)
	})
}

// TestWaitingReadsHoldNoMemory floods a store with large reads. The cache must allocate frames for only
// half of the memory for loads, and the reads that wait too long must get EAGAIN.
func TestWaitingReadsHoldNoMemory(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		const reads, admitted = 24, 16
		e, store := heldEnv(t, nil)
		f, data := e.randomFile("f", reads<<20, 1<<20)
		crowd, refused := e.flood(1, f, data, 1<<20)
		if u, _ := e.Cache().Usage(); u.Misses != admitted || store.bytes != admitted<<20 {
			t.Errorf("%d frames are loading %d bytes, want %d of 1 MiB", u.Misses, store.bytes, admitted)
		}
		time.Sleep(ioqueue.MaxWait + time.Second)
		close(store.pass)
		crowd.Wait()
		if got := refused.Load(); got != reads-admitted {
			t.Errorf("%d reads got EAGAIN, want %d", got, reads-admitted)
		}
	})
}

// A panickingStore is a store whose loads panic.
type panickingStore struct{ vfs.BlobReader }

func (panickingStore) FillFrom(context.Context, cluster.StoreID, cluster.GroupID, placement.Coded, uint32, []byte) error {
	panic("the load has failed")
}

// TestPanicEndsTurn recovers from a panic in a load, as the RPC server does. The load must not keep its
// place in the queue, or a few such reads would stop all others from that store.
func TestPanicEndsTurn(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		const block = 4 << 10
		e := newEnv(t, strict, func(c *vfs.Config) { c.Blobs, c.ReadAhead = panickingStore{c.Blobs}, -1 })
		f, _ := e.randomFile("f", 8*block, 8*block)
		defer func() {
			if recover() == nil {
				t.Error("the read did not panic")
			}
			e.wantQueue(vfs.Source{Kind: vfs.FromStore, ID: 1}, 0, 0)
		}()
		_, _ = e.tryRead(f, 0, block)
	})
}

// A oneBlobTier is a disk cache that holds one blob.
type oneBlobTier struct {
	blobcache.Tier
	blob cluster.BlobID
	data []byte
}

func (o *oneBlobTier) Contains(k blobcache.Key, _, _ uint32) bool { return k.Blob == o.blob }
func (*oneBlobTier) Offer(blobcache.Key, uint32, []byte)          {}

func (o *oneBlobTier) Get(k blobcache.Key, off uint32, dst []byte) bool {
	return k.Blob == o.blob && copy(dst, o.data[off:]) == len(dst)
}

// TestDiskCacheBesideHungStore fills the queue of a store that hangs. Its data in the disk cache must
// stay readable, through a queue of its own.
func TestDiskCacheBesideHungStore(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		const block = 4 << 10
		lower := new(oneBlobTier)
		e, store := heldEnv(t, lower)
		f, data := e.randomFile("f", 2*storeDepth*block, 1<<20)
		cached, cachedData := e.randomFile("cached", 8*block, 8*block)
		e.view().Extents(cached.Ino, 0, block, func(x *volume.Extent) bool {
			lower.blob, lower.data = x.Blob, cachedData
			return false
		})
		crowd, _ := e.flood(0, f, data, block)
		got, err := e.tryRead(cached, 0, 8*block)
		if q := e.ReadQueues()[vfs.Source{Kind: vfs.FromDiskCache}]; err != nil || !bytes.Equal(got, cachedData) || q.Admitted != 1 {
			t.Errorf("got %d bytes and %v, and the disk cache's queue has %+v", len(got), err, q)
		}
		close(store.pass)
		crowd.Wait()
	})
}

// TestFloodOfStalledRemote floods a remote that stalls. Only a bounded number of requests may start,
// local data must stay readable, and the readers must get EAGAIN in time to free their clients' slots.
func TestFloodOfStalledRemote(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		const reads, depth, block = 300, 256, 4 << 10
		e := newTierEnv(t, 16<<20)
		cold, data := e.randomFile("cold", reads*block, 1<<20)
		e.group.do(t, volume.SetClass{Ino: cold.Ino, Class: cluster.Class{Copies: 1, Remote: 1, ReadAhead: cluster.NoReadAhead}})
		e.must(e.drain(2))
		local, localData := e.randomFile("local", 8*block, 8*block)
		stall, resume := context.WithCancel(t.Context())
		defer resume()
		e.bucket.SetFault(func(objtest.Request) error {
			<-stall.Done()
			return nil
		})
		source := vfs.Source{Kind: vfs.FromRemote, ID: 1}
		_, refused := e.flood(0, cold, data, block)
		e.wantQueue(source, depth, reads-depth)
		e.wantData(local, localData, 0, block)
		time.Sleep(2 * time.Second)
		if waiting := reads - refused.Load(); waiting != 16 {
			t.Errorf("%d reads keep their session slots, want 16", waiting)
		}
		time.Sleep(4 * time.Second)
		if got := refused.Load(); got != reads {
			t.Errorf("%d reads got EAGAIN, want %d", got, reads)
		}
		resume()
		e.wantQueue(source, 0, 0)
	})
}
