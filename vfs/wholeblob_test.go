package vfs_test

import (
	"bytes"
	"context"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hawserfs/hawser/cluster"
	"github.com/hawserfs/hawser/datastore/placement"
	"github.com/hawserfs/hawser/internal/testutil/bubble"
	"github.com/hawserfs/hawser/vfs"
)

// A seekingDisk needs 10 ms for each request, and counts the requests and their bytes.
type seekingDisk struct {
	meteredReader
	requests atomic.Int64
}

func (d *seekingDisk) FillFrom(ctx context.Context, source cluster.StoreID, g cluster.GroupID, c placement.Coded, off uint32, dst []byte) error {
	d.requests.Add(1)
	time.Sleep(10 * time.Millisecond)
	return d.meteredReader.FillFrom(ctx, source, g, c, off, dst)
}

// TestHardDisksDeliverWholeBlobs reads files of full blobs with READs of 1 MiB. Streams must load most blobs
// from hard disks with one request, also if they keep the disk too busy for read-ahead. Random reads and
// other disks must load frames, and nothing may be loaded twice.
func TestHardDisksDeliverWholeBlobs(t *testing.T) {
	const frames = 16
	inOrder := []int{0, 1, 2, 3, 4, 5, 6, 7, 8, 9, 10, 11, 12, 13, 14, 15}
	for name, c := range map[string]struct {
		hard        bool
		files       int
		reads       []int
		least, most int64 // requests for each file
	}{
		"one stream":   {true, 1, inOrder, 4, 7},
		"many streams": {true, 6, inOrder, 4, 7},
		"random":       {true, 1, []int{13, 1}, 2, 2},
		"SSD":          {false, 1, inOrder, frames, frames},
	} {
		t.Run(name, func(t *testing.T) {
			bubble.Test(t, func(t *testing.T) {
				d := new(seekingDisk)
				e := newEnv(t, strict, func(cfg *vfs.Config) {
					d.BlobReader, cfg.Blobs, cfg.CacheBytes = cfg.Blobs, d, 96<<20
					if c.hard {
						cfg.Locator = hardDisks{stores: []cluster.StoreID{1}}
					}
				})
				var readers sync.WaitGroup
				for i := range c.files {
					f, data := e.randomFile(string(rune('a'+i)), frames*mebibyte, cluster.MaxBlob)
					readers.Go(func() {
						time.Sleep(time.Second) // until all files exist
						for _, frame := range c.reads {
							if off := frame * mebibyte; !bytes.Equal(e.read(f, uint64(off), mebibyte), data[off:off+mebibyte]) {
								t.Errorf("wrong data at %d", off)
							}
						}
					})
				}
				readers.Wait()
				synctest.Wait()
				requests, loaded := d.requests.Load()/int64(c.files), d.bytes.Load()/int64(c.files)
				if requests < c.least || requests > c.most || loaded != int64(len(c.reads))*mebibyte {
					t.Errorf("each file took %d requests and %d bytes", requests, loaded)
				}
			})
		})
	}
}
