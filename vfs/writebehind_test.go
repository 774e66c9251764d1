package vfs_test

import (
	"bytes"
	"context"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/datastore/placement"
	"github.com/hawserfs/hawser/internal/testutil/bubble"
	"github.com/hawserfs/hawser/vfs"
)

// A stalledPlacer stores no dirty data until resume is closed.
type stalledPlacer struct {
	*blobs
	resume chan struct{}
	puts   atomic.Int32
}

func (p *stalledPlacer) PutOwned(ctx context.Context, g cluster.GroupID, copies uint8, alloc func() (cluster.BlobID, error), data [][]byte, release func()) (placement.Placed, []cluster.BlobID, error) {
	p.puts.Add(1)
	<-p.resume
	return p.blobs.PutOwned(ctx, g, copies, alloc, data, release)
}

func TestWritesOverlapFlush(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		const size, buffered, writes = 32 << 10, 8, 12
		p := &stalledPlacer{resume: make(chan struct{})}
		e := newEnv(t, relaxed, func(c *vfs.Config) {
			p.blobs, c.Placer, c.HeldFile = c.Placer.(*blobs), p, buffered*size
		})
		f, data := e.create("f"), fill('w', size)
		var done atomic.Int32
		var writers sync.WaitGroup
		for i := range uint64(writes) {
			writers.Go(func() {
				e.write(f, i*size, data, vfs.Unstable)
				done.Add(1)
			})
			synctest.Wait()
			if i == buffered/2 && p.puts.Load() == 0 {
				t.Error("no flush began when the buffer was half full")
			}
		}
		if got := done.Load(); got != buffered {
			t.Errorf("%d writes were buffered during the flush, want %d", got, buffered)
		}
		close(p.resume)
		writers.Wait()
		if _, err := e.Commit(req(), f); err != nil || !bytes.Equal(e.read(f, 0, writes*size), bytes.Repeat(data, writes)) {
			t.Errorf("the file lacks data after a commit that returned %v", err)
		}
	})
}
